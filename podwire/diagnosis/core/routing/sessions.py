"""Attributes the sessions that are down to obstacles, or reports them by themselves.

A session is any lasting relationship of a daemon with a peer: BGP, a gossip member, or a watch on
the API server or etcd.  It usually fails because of something else, such as a cut link, and then
becomes an effect of that obstacle.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    about_machine,
    with_replaced_kinds,
)
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.model.obstacle import (
    API_SERVER,
    ETCD,
    Breaks,
    Obstacle,
    in_natural_order,
    listed,
    on_node,
    sides,
    sole,
)
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.wants import DISABLED

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session

    # Sessions of one protocol, by the node that reports them and the name of the peer.
    _Sessions = dict[tuple[str, str], Session]

# The protocols whose peer is a server, with that server.
_SERVERS: Final = {"API": API_SERVER, "etcd": ETCD}


def failed_sessions(
    evidence: Evidence, roots: Sequence[Obstacle], *, with_routers: bool = False
) -> list[Obstacle]:
    """Add the sessions that are down to the effects of ``roots``, and return the unexplained.

    It examines either the sessions that have a router at one end, or the others.
    """
    routers = {router.name for router in evidence.topology.of_kind("router")}
    obstacles: list[Obstacle] = []
    for protocol, sessions in _down_sessions(evidence, routers, with_routers=with_routers).items():
        sample = next(iter(sessions.values()))
        candidates = []
        for root in roots:
            if _may_break(root, sample, routers, with_routers=with_routers):
                candidates.append(root)
        unexplained = _attribute(protocol, sessions, candidates)

        obstacles += _failed_agents(unexplained)
        pairs = [pair for pair, session in unexplained.items() if not _agent_label(session)]
        for near, far in sides(pairs):
            finding = _describe(_among(sessions, near | far), near, far, evidence)
            obstacles.append(Obstacle(finding, _carried_by(protocol), near, far))
    return obstacles


def lost_reflectors(evidence: Evidence, name: str, other: str) -> list[str]:
    """Return the nodes through which a node would exchange routes with ``other``, if all are lost.

    These are its BGP peers, unless it peers with ``other`` itself.
    """
    if name == other or name not in evidence.nodes:
        return []
    state = evidence.nodes[name]
    own = [session for session in state["sessions"] if session["protocol"] == "BGP"]
    # A lean state only counts the sessions that are up, so their peers are unknown.
    up_count, _ = state["session_counts"].get("BGP", (0, 0))
    if up_count > sum(session["up"] for session in own):
        return []
    nodes = {node.name for node in evidence.topology.of_kind("node")}
    with_nodes = [session for session in own if session["peer"] in nodes]
    if any(session["up"] or session["peer"] == other for session in with_nodes):
        return []
    return [session["peer"] for session in with_nodes]


def _carried_by(protocol: str) -> Breaks:
    """Return what the sessions of a protocol carry, and what therefore fails without them."""
    if protocol == "API":
        return Breaks.SERVICES | Breaks.KUBELET
    return Breaks.ROUTES


def _down_sessions(
    evidence: Evidence, routers: set[str], *, with_routers: bool
) -> dict[str, _Sessions]:
    """Return the sessions that should be up and are not, by protocol."""
    by_protocol: dict[str, _Sessions] = {}
    for name, node in evidence.nodes.items():
        for session in node["sessions"]:
            if session["up"]:
                continue
            has_router = name in routers or session["peer"] in routers
            if has_router == with_routers and _should_be_up(name, session, routers, evidence):
                peer = session["peer"] or _agent_label(session) or session["address"]
                by_protocol.setdefault(session["protocol"], {})[name, peer] = session
    return by_protocol


def _should_be_up(name: str, session: Session, routers: set[str], evidence: Evidence) -> bool:
    peer = session["peer"]
    if name in evidence.starting or peer in evidence.starting:
        return False
    if name in routers and peer in routers:
        # A router offers a session to a neighbor that may have only static routes.
        return evidence.topology.by_name[peer].speaks_bgp
    if _is_peer_absent(session, evidence):
        # A peer that is only configured has no pods to which routes could be missing.
        return bool(evidence.get("Node", peer))
    return True


def _is_peer_absent(session: Session, evidence: Evidence) -> bool:
    """Return whether the peer of a session is a node that does not run."""
    peer = session["peer"]
    if not peer or session["protocol"] in _SERVERS or peer in (API_SERVER, ETCD):
        return False
    known = evidence.topology.by_name
    return bool(known) and peer not in known and peer not in evidence.nodes


def _may_break(root: Obstacle, session: Session, routers: set[str], *, with_routers: bool) -> bool:
    """Return whether an obstacle between the ends of such a session can be why it is down."""
    # Another daemon matters only on a router, whose routes the session may need.
    if root.daemon not in ("", session["daemon"]) and not root.nodes <= routers:
        return False
    if root.breaks & _carried_by(session["protocol"]):
        return True
    # A slow daemon, server or link breaks nothing by itself, but can let a session time out.
    server = _SERVERS.get(session["protocol"])
    if root.daemon == session["daemon"] or (server and root.involves(server)):
        return True
    # A router's own sessions are not transit traffic.
    return root.filters_transit and not with_routers


def _attribute(protocol: str, sessions: _Sessions, candidates: Sequence[Obstacle]) -> _Sessions:
    """Add each session to the first obstacle between its ends, and return those without one."""
    pairs_by_index: dict[int, list[tuple[str, str]]] = {}
    unexplained: _Sessions = {}
    for pair, session in sessions.items():
        for index, root in enumerate(candidates):
            if root.separates(*pair):
                pairs_by_index.setdefault(index, []).append(pair)
                break
        else:
            unexplained[pair] = session

    for index, pairs in pairs_by_index.items():
        effects = [f"{_down_sentence(protocol, near, far)}." for near, far in sides(pairs)]
        root = candidates[index]
        root.add_effects(effects)
        root.finding = with_replaced_kinds(root.finding, FindingKind.SESSION_DOWN)
    return unexplained


def _among(sessions: _Sessions, names: frozenset[str]) -> _Sessions:
    """Return the sessions that have both ends among these machines."""
    return {pair: session for pair, session in sessions.items() if names.issuperset(pair)}


def _agent_label(session: Session) -> str:
    """Return a phrase that names the peer if it is an external agent, otherwise ""."""
    if session["peer"] or "agent" not in session:
        return ""
    return f"agent {session['agent']} ({session['address']})"


def _failed_agents(sessions: _Sessions) -> Iterator[Obstacle]:
    """Yield an obstacle for each external agent that is down; it has no pods and no routes."""
    observed = ((peer, name) for (name, peer), each in sessions.items() if _agent_label(each))
    for label, observers in by_key(observed).items():
        node = in_natural_order(observers)[0]
        agent = sessions[node, label]["agent"]
        command = ["serf", "force-leave"]
        if agent.startswith("-"):
            command.append("--")
        leave = on_node(node, [[*command, agent]])
        verb = "lists" if len(observers) == 1 else "list"
        finding = about_machine(
            FindingKind.SESSION_DOWN,
            Depth.SESSION,
            node,
            problem=f"The external {label} does not respond: {listed(observers)} {verb} it as down",
            remedy=Remedy("Start the agent again, or remove it from the cluster", leave),
        )
        yield Obstacle(finding, Breaks.NOTHING, frozenset(observers), peers=frozenset([label]))


def _describe(
    sessions: _Sessions, near: frozenset[str], far: frozenset[str], evidence: Evidence
) -> Finding:
    """Return the finding for the sessions between two sides that no obstacle explains."""
    reporter, example = _most_informative(sessions)
    protocol = example["protocol"]
    if all(_is_peer_absent(session, evidence) for session in sessions.values()):
        problem = f"{example['peer']} is not running"
        consequence = f"its {protocol} sessions are down"
        start = Command("podwire node", cluster=example["peer"])
        remedy = f"Start its container, or repeat '{start}' with its earlier options"
    else:
        state = ": ".join(filter(None, (example["state"], example["error"])))
        problem = f"{_down_sentence(protocol, near, far)} ({state})"
        consequence = "changes do not arrive" if protocol in _SERVERS else "routes are missing"
        remedy = _remedy(sessions, reporter, example, evidence)

    # A side can consist of servers or addresses, which cannot be the subject.
    node = min(near & evidence.nodes.keys(), default=reporter)
    return about_machine(
        FindingKind.SESSION_DOWN,
        Depth.SESSION,
        node,
        problem=problem,
        so=consequence,
        remedy=remedy,
        peer=sole(far),
    )


def _most_informative(sessions: _Sessions) -> tuple[str, Session]:
    """Return the first session that has an error, or else the first, with the node that has it."""
    (node, _), session = max(sessions.items(), key=lambda item: bool(item[1]["error"]))
    return node, session


def _remedy(sessions: _Sessions, reporter: str, example: Session, evidence: Evidence) -> str:
    disabled_on = {name for (name, _), session in sessions.items() if session["error"] == DISABLED}
    if disabled_on:
        birdc = "birdc6" if ":" in example["address"] else "birdc"
        commands = [on_node(name, [f"{birdc} enable all"]) for name in sorted(disabled_on)]
        return Remedy("Enable the sessions", *commands)
    log = on_node(reporter, [f"journalctl -u {example['daemon']}"])
    if example["protocol"] == "etcd" and not evidence.is_supervised:
        return Remedy(
            "Start or resume etcd; if it works, check --etcd-endpoints and read the log", log
        )
    return Remedy("Compare the settings of both ends, and read the log", log)


def _down_sentence(protocol: str, near: frozenset[str], far: frozenset[str]) -> str:
    """Return the statement that the sessions between two sides are down, without a period."""
    if protocol in _SERVERS:
        clients = (near | far) - {API_SERVER, ETCD}
        server = "the API server" if protocol == "API" else protocol
        return f"{listed(clients or near)} cannot reach {server}"
    if len(near) == len(far) == 1:
        return f"The {protocol} session between {listed(near | far)} is down"
    return f"The {protocol} sessions of {listed(near)} with {listed(far, 'peers')} are down"
