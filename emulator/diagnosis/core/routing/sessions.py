"""Attributes failed sessions to obstacles, or reports them by themselves."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import (
    API_SERVER,
    ETCD,
    Breaks,
    Obstacle,
    in_natural_order,
    listed,
    on_node,
    sides,
)
from podwire.emulator.host.control.wants import DISABLED

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session

    # By node and peer.
    _Sessions = dict[tuple[str, str], Session]

# What a failed session with a server disrupts; all others spread routes.
_SERVERS: Final = {"API": Breaks.SERVICES | Breaks.KUBELET, "etcd": Breaks.ROUTES}


def failed_sessions(
    evidence: Evidence, roots: Sequence[Obstacle], *, with_routers: bool = False
) -> Iterator[Obstacle]:
    """Add the sessions that are down to the effects of ``roots``, and yield the unexplained.

    It examines either the sessions that have a router at one end, or the others.
    """
    routers = {each.name for each in evidence.topology.of_kind("router")}
    for protocol, sessions in _down_sessions(evidence, with_routers).items():
        sample = next(iter(sessions.values()))
        candidates = [root for root in roots if _may_break(root, sample, routers, with_routers)]
        by_root: dict[int, list[tuple[str, str]]] = {}
        for pair in sessions:
            found = (at for at, root in enumerate(candidates) if root.separates(*pair))
            by_root.setdefault(next(found, -1), []).append(pair)
        unexplained = {pair: sessions[pair] for pair in by_root.pop(-1, ())}
        for at, pairs in by_root.items():
            candidates[at].add_effects(f"{_down(protocol, *each)}." for each in sides(pairs))
        yield from _failed_agents(unexplained)
        for near, far in sides(pair for pair, each in unexplained.items() if not _agent(each)):
            own = {pair: each for pair, each in sessions.items() if {*pair} <= near | far}
            finding = _describe(own, near, far, evidence)
            yield Obstacle(finding, _SERVERS.get(protocol, Breaks.ROUTES), near, far)


def _down_sessions(evidence: Evidence, with_routers: bool) -> dict[str, _Sessions]:
    """Return the sessions that should be up and are not, by protocol."""
    routers = {each.name: each for each in evidence.topology.of_kind("router")}
    failed: dict[str, _Sessions] = {}
    for name, node in evidence.nodes.items():
        for each in node["sessions"]:
            if each["up"] or (name in routers or each["peer"] in routers) != with_routers:
                continue
            # A router offers a session to a neighbor that may have only static routes.
            if name in routers and each["peer"] in routers and not routers[each["peer"]].speaks_bgp:
                continue
            # A peer that is only configured has no pods to which routes could be missing.
            is_planned = _is_absent(each, evidence) and not evidence.get("Node", each["peer"])
            if not (is_planned or evidence.starting & {name, each["peer"]}):
                pair = name, each["peer"] or _agent(each) or each["address"]
                failed.setdefault(each["protocol"], {})[pair] = each
    return failed


def _agent(session: Session) -> str:
    """Return a phrase that names the peer if it is an external agent, otherwise ""."""
    if session["peer"] or "agent" not in session:
        return ""
    return f"agent {session['agent']} ({session['address']})"


def _failed_agents(sessions: _Sessions) -> Iterator[Obstacle]:
    """Yield an obstacle for each external agent that is down; it has no pods and no routes."""
    observers: dict[str, list[str]] = {}
    for (name, peer), each in sessions.items():
        if _agent(each):
            observers.setdefault(peer, []).append(name)
    for agent, names in observers.items():
        node = in_natural_order(names)[0]
        session = sessions[node, agent]
        verb = "list" if names[1:] else "lists"
        cause = f"The external {agent} does not respond: {listed(names)} {verb} it as down"
        end_of_options = ["--"] if session["agent"].startswith("-") else []
        leave = on_node(node, [("serf", "force-leave", *end_of_options, session["agent"])])
        remedy = f"Start the agent again, or remove it from the cluster: {leave}"
        finding = about_machine(FindingKind.SESSION_DOWN, Depth.SESSION, node, cause, remedy)
        yield Obstacle(finding, Breaks.NOTHING, frozenset(names), frozenset([agent]))


def _may_break(root: Obstacle, session: Session, routers: set[str], with_routers: bool) -> bool:
    """Whether an obstacle between the ends of such a session can be why it is down."""
    if root.daemon not in ("", session["daemon"]) and not root.nodes <= routers:
        return False
    is_disrupted = bool(_SERVERS.get(session["protocol"], Breaks.ROUTES) & root.breaks)
    # A slow daemon, server or link breaks nothing by itself, but can let a session time out.
    server = {"API": API_SERVER, "etcd": ETCD}.get(session["protocol"])
    is_delayed = root.daemon == session["daemon"] or server in root.nodes | root.peers
    return is_disrupted or is_delayed or (root.filters_transit and not with_routers)


def _describe(
    own: _Sessions, near: frozenset[str], far: frozenset[str], evidence: Evidence
) -> Finding:
    """Describe the sessions between two groups of machines that no obstacle explains."""
    (name, _), session = max(own.items(), key=lambda item: bool(item[1]["error"]))
    protocol = session["protocol"]
    state = ": ".join(filter(None, (session["state"], session["error"])))
    cause = f"{_down(protocol, near, far)} ({state})"
    so = "changes do not arrive" if protocol in _SERVERS else "routes are missing"
    log = on_node(name, [f"journalctl -u {session['daemon']}"])
    remedy = f"Compare the settings of both ends, and read the log: {log}"
    if all(_is_absent(each, evidence) for each in own.values()):
        cause, so = f"{session['peer']} is not running", f"its {protocol} sessions are down"
        start = Command("podwire node", (), session["peer"])
        remedy = f"Start its container, or repeat '{start}' with its earlier options"
    elif disabled := {at for (at, _), each in own.items() if each["error"] == DISABLED}:
        birdc = "birdc6" if ":" in session["address"] else "birdc"
        commands = (on_node(at, [f"{birdc} enable all"]) for at in sorted(disabled))
        remedy = f"Enable the sessions: {' && '.join(commands)}"
    node = min(near & evidence.nodes.keys(), default=name)
    peer = min(far) if len(far) == 1 else ""
    return about_machine(FindingKind.SESSION_DOWN, Depth.SESSION, node, cause, remedy, peer, so)


def _is_absent(session: Session, evidence: Evidence) -> bool:
    """Whether the peer is a node that does not run."""
    peer, known = session["peer"], evidence.topology.by_name
    is_node = bool(peer) and session["protocol"] not in _SERVERS and peer not in (API_SERVER, ETCD)
    return is_node and bool(known) and peer not in known and peer not in evidence.nodes


def _down(protocol: str, near: frozenset[str], far: frozenset[str]) -> str:
    if protocol in _SERVERS:
        nodes, server = (near | far) - {API_SERVER, ETCD}, protocol.replace("API", "the API server")
        return f"{listed(nodes or near)} cannot reach {server}"
    if len(near) == len(far) == 1:
        return f"The {protocol} session between {listed(near | far)} is down"
    return f"The {protocol} sessions of {listed(near)} with {listed(far, 'peers')} are down"
