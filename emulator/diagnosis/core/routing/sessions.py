"""Attributes failed sessions to obstacles, or reports them by themselves."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.finding import Depth, Finding, Subject
from podwire.emulator.diagnosis.core.obstacle import (
    API_SERVER,
    ETCD,
    Breaks,
    Obstacle,
    listed,
    on_node,
    sides,
)
from podwire.emulator.diagnosis.core.routing import bgp_peers
from podwire.emulator.host.control.wants import DISABLED

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session

# What a failed session with a server disrupts; all others spread routes.
_SERVERS: Final = {"API": Breaks.SERVICES | Breaks.KUBELET, "etcd": Breaks.ROUTES}


def failed_sessions(
    evidence: Evidence, roots: Sequence[Obstacle], *, with_routers: bool = False
) -> Iterator[Obstacle]:
    """Add the sessions that are down to the effects of ``roots``, and yield the unexplained.

    It examines either the sessions that have a router at one end, or the others.
    """
    routers = {each.name: each for each in evidence.topology.of_kind("router")}
    failed: dict[str, dict[tuple[str, str], Session]] = {}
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
                pair = name, each["peer"] or each["address"]
                failed.setdefault(each["protocol"], {})[pair] = each
    for protocol, sessions in failed.items():
        daemon = next(iter(sessions.values()))["daemon"]
        breaks = _SERVERS.get(protocol, Breaks.ROUTES)
        candidates = [
            root
            for root in roots
            if (root.daemon in ("", daemon) or root.nodes <= routers.keys())
            and (
                breaks & root.breaks
                or (root.filters_transit and not with_routers)
                or protocol.lower() in root.finding.cause.lower()
            )
        ]
        by_root: dict[int, list[tuple[str, str]]] = {}
        for pair in sessions:
            found = (at for at, root in enumerate(candidates) if root.separates(*pair))
            by_root.setdefault(next(found, -1), []).append(pair)
        for at, pairs in by_root.items():
            if at >= 0:
                candidates[at].add_effects(f"{_down(protocol, *each)}." for each in sides(pairs))
        unexplained = {pair: sessions[pair] for pair in by_root.get(-1, ())}
        for mistake in bgp_peers.mistakes(unexplained, evidence):
            yield mistake
            unexplained = {x: each for x, each in unexplained.items() if not mistake.adjoins(*x)}
        for near, far in sides(unexplained):
            own = {pair: each for pair, each in sessions.items() if {*pair} <= near | far}
            (name, _), session = max(own.items(), key=lambda item: bool(item[1]["error"]))
            state = ": ".join(filter(None, (session["state"], session["error"])))
            consequence = "changes do not arrive" if protocol in _SERVERS else "routes are missing"
            finding = Finding(
                "session-down",
                Depth.SESSION,
                f"{_down(protocol, near, far)} ({state}), so {consequence}.",
                "Compare the settings of both ends, and read the log: "
                + on_node(name, [f"journalctl -u {session['daemon']}"]),
                Subject("Machine", min(near & evidence.nodes.keys(), default=name)),
                node=min(near & evidence.nodes.keys(), default=name),
                peer=min(far) if len(far) == 1 else "",
            )
            if all(_is_absent(each, evidence) for each in own.values()):
                peer = session["peer"]
                finding = replace(
                    finding,
                    cause=f"{peer} is not running, so its {protocol} sessions are down.",
                    remedy=f"Start its container, or repeat '{Command('podwire node', (), peer)}' "
                    "with its earlier options",
                )
            elif disabled := {at for (at, _), each in own.items() if each["error"] == DISABLED}:
                commands = (on_node(at, ["birdc enable all"]) for at in sorted(disabled))
                finding = replace(finding, remedy=f"Enable the sessions: {' && '.join(commands)}")
            yield Obstacle(finding, breaks, near, far)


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
