"""Turns the traffic that firewalls block into one finding for each set of related rules."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text import phrases
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import (
    API_SERVER,
    ETCD,
    MAX_NAMES,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
)
from podwire.emulator.net.rule_text import parse_rule

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Blocked, Tunnel

# By ``Blocked.affects``, the most serious first.
_EFFECTS: Final = {
    "pods": (Breaks.PODS, "no traffic passes between its pods and those on {peers}"),
    "forwarding": (Breaks.NOTHING, "such connections to or from its pods fail"),
    "transit": (Breaks.NOTHING, "such packets are lost if their path leads through it"),
    "api": (Breaks.SERVICES | Breaks.KUBELET, "its rules for Services and its pods are outdated"),
    "routes": (Breaks.ROUTES, "it cannot reliably exchange routes with {peers}"),
    "node-ports": (Breaks.NOTHING, "clients cannot reach Services at this node's address"),
    "kubelet": (Breaks.NOTHING, "a real API server could not fetch logs or run commands there"),
}


def blocking_firewalls(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield an obstacle for each group of related rules; nodes with equal rules share it."""
    alike: dict[str, tuple[list[str], list[Blocked]]] = {}
    tunnels = {_transport(each) for node in evidence.nodes.values() for each in node["tunnels"]}
    for name, node in evidence.nodes.items():
        # A router does not know which tunnels the nodes use.
        needed = [
            each
            for each in node["blocked"]
            if each["affects"] != "transit"
            or each["protocol"] == "tcp"
            or (each["protocol"], each["port"]) in tunnels
        ]
        for group in _related(needed):
            alike.setdefault(repr(group), ([], group))[0].append(name)
    for names, group in alike.values():
        yield _obstacle(evidence, names, group)


def _transport(tunnel: Tunnel) -> tuple[str, int]:
    return ("udp", tunnel["port"]) if tunnel["port"] else (tunnel["kind"], 0)


def _related(blocked: Sequence[Blocked]) -> list[list[Blocked]]:
    """Group the entries that are connected by a common rule or purpose."""
    groups: list[list[Blocked]] = []
    for each in blocked:
        joined, apart = [], []
        for group in groups:
            if any(o["rule"] == each["rule"] or o["purpose"] == each["purpose"] for o in group):
                joined += group
            else:
                apart.append(group)
        groups = [*apart, [*joined, each]]
    return groups


def _obstacle(evidence: Evidence, names: Sequence[str], group: list[Blocked]) -> Obstacle:
    name = names[0]
    group = sorted(group, key=lambda each: list(_EFFECTS).index(each["affects"]))
    by_purpose: dict[str, list[Blocked]] = {}
    for each in group:
        by_purpose.setdefault(each["purpose"], []).append(each)
    traffic = [*map(_traffic, by_purpose.values())]
    shown, hidden = traffic, []
    if len(traffic) >= MAX_NAMES:
        shown, hidden = [traffic[0], "other traffic"], traffic[1:]
    peers = {peer for each in group for peer in _peers(evidence, each)}
    is_general = any(not each["peers"] for each in by_purpose[group[0]["purpose"]])
    rules = [*map(parse_rule, dict.fromkeys(each["rule"] for each in group))]
    verb = "rejects" if all(each.rejects for each in rules) else "drops"
    places = phrases.listed(each.place for each in rules)
    where = f"by the policy of {places}" if all(e.is_policy for e in rules) else f"in {places}"
    firewall = f"On {listed(names)}, the firewall" if names[1:] else f"{name}'s firewall"
    cause = f"{firewall} {verb} {phrases.listed(shown)} {where}"
    so = _EFFECTS[group[0]["affects"]][1].format(
        peers="other nodes" if is_general else listed(peers)
    )
    protocol, sessions = group[0].get("session"), evidence.nodes[name]["sessions"]
    if any(each["protocol"] == protocol and not each["up"] for each in sessions):
        so += f": {protocol} sessions are down"
    repairs = [reported(each["repair"]) for each in group]
    commands = " && ".join(on_node(each, repairs) for each in names[:MAX_REPAIRED])
    rest = f" (here for {MAX_REPAIRED} of {len(names)} machines)" if names[MAX_REPAIRED:] else ""
    remedy = f"Let this traffic pass{rest}: {commands}"
    peer = min(peers) if not is_general and len(peers) == 1 else ""
    finding = about_machine(
        FindingKind.FIREWALL_DROP, Depth.FIREWALL, name, cause, remedy, peer, so
    )
    finding = replace(finding, effects=tuple(f"It also blocks {each}." for each in hidden))
    breaks = Breaks.NOTHING
    for each in group:
        breaks |= _EFFECTS[each["affects"]][0]
    is_transit = any(each["affects"] == "transit" for each in group)
    return Obstacle(finding, breaks, frozenset(names), frozenset(peers), filters_transit=is_transit)


def _peers(evidence: Evidence, blocked: Blocked) -> Sequence[str]:
    if blocked["affects"] in ("api", "kubelet"):
        return [API_SERVER]
    if blocked["purpose"] == ETCD:
        return [ETCD]
    return blocked["peers"] or [*evidence.nodes]


def _traffic(group: Sequence[Blocked]) -> str:
    """Describe the entries of one purpose, such as "BGP (TCP port 179)"."""
    first = group[0]
    purpose = first["purpose"]
    if first["affects"] in ("api", "kubelet") or purpose == ETCD:
        purpose = f"traffic with {purpose}"
    if first["protocol"] == "ipip":
        return f"{purpose} (protocol 4)"
    if not all(each["port"] for each in group):
        return purpose
    protocols = phrases.listed(sorted(each["protocol"].upper() for each in group))
    ports = {str(each["port"]) for each in group}
    return f"{purpose} ({protocols} port{'s' if len(ports) > 1 else ''} {listed(ports, 'ports')})"
