"""Turns the traffic that firewalls block into one finding for each set of related rules."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, Finding, Subject
from podwire.emulator.diagnosis.core.obstacle import (
    API_SERVER,
    ETCD,
    MAX_NAMES,
    Breaks,
    Obstacle,
    in_order,
    listed,
    on_node,
    reported,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Blocked

# By ``Blocked.affects``, the most serious first.
_EFFECTS: Final = {
    "pods": (Breaks.PODS, "no traffic passes between its pods and those on {peers}"),
    "forwarding": (Breaks.NOTHING, "connections to or from its pods fail"),
    "transit": (Breaks.NOTHING, "such packets are lost if their path leads through it"),
    "api": (Breaks.SERVICES | Breaks.KUBELET, "its rules for Services and its pods are outdated"),
    "routes": (Breaks.ROUTES, "it cannot reliably exchange routes with {peers}"),
    "node-ports": (Breaks.NOTHING, "clients cannot reach Services at this node's address"),
    "kubelet": (Breaks.NOTHING, "a real API server could not fetch logs or run commands there"),
}
_CHAIN: Final = re.compile(r"(?:-t (\w+) )?-[AP] (\S+)")


def blocking_firewalls(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield an obstacle for each group of related rules; nodes with equal rules share it."""
    alike: dict[str, tuple[list[str], list[Blocked]]] = {}
    tunnels = {
        ("udp" if each["port"] else each["kind"], each["port"])
        for node in evidence.nodes.values()
        for each in node["tunnels"]
    }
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
    purposes = list(dict.fromkeys(each["purpose"] for each in group))
    traffic = [_traffic([each for each in group if each["purpose"] == p]) for p in purposes]
    shown = traffic if len(traffic) < MAX_NAMES else [traffic[0], "other traffic"]
    peers = {peer for each in group for peer in _peers(evidence, each)}
    is_general = any(not each["peers"] for each in group if each["purpose"] == purposes[0])
    others = "other nodes" if is_general else listed(peers)
    consequence = _EFFECTS[group[0]["affects"]][1].format(peers=others)
    failed = [
        each
        for each in evidence.nodes[name]["sessions"]
        if not each["up"] and each["protocol"].lower() in purposes[0].lower()
    ]
    if failed and group[0]["affects"] == "routes" and purposes[0] != ETCD:
        lost = listed({each["peer"] or each["address"] for each in failed})
        consequence = (
            f"its {failed[0]['protocol']} session{'s' if failed[1:] else ''} with {lost} "
            f"{'are' if failed[1:] else 'is'} down and no routes are exchanged"
        )
    rules = list(dict.fromkeys(each["rule"] for each in group))
    verb = "rejects" if all("-j REJECT" in rule for rule in rules) else "drops"
    places = in_order(" ".join(filter(None, m.groups())) for m in map(_CHAIN.match, rules) if m)
    is_policy = all("-P " in rule[:13] for rule in rules)
    where = f"by the policy of {places}" if is_policy else f"in {places}"
    action = f"Remove the rule{'s' if rules[1:] else ''}"
    if is_policy:
        action = "Accept this traffic, or change the policy"
    firewall = f"{name}'s firewall"
    if names[1:]:
        firewall, action = f"On {listed(names)}, the firewall", f"{action} on each node, as in"
        consequence = _EFFECTS[group[0]["affects"]][1].format(peers=others)
    if group[0]["affects"] == "forwarding" and all(each["port"] for each in group):
        consequence = "such connections to or from its pods fail"
    finding = Finding(
        "firewall-drop",
        Depth.FIREWALL,
        f"{firewall} {verb} {in_order(shown)} {where}, so {consequence}.",
        f"{action}: {on_node(name, (reported(each['repair']) for each in group))}",
        Subject("Machine", name),
        () if shown is traffic else tuple(f"It also blocks {each}." for each in traffic[1:]),
        name,
        min(peers) if not is_general and len(peers) == 1 else "",
    )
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
    if first["affects"] == "api" or purpose == ETCD:
        purpose = f"traffic with {purpose}"
    elif first["affects"] == "kubelet":
        purpose = f"requests to {purpose}"
    if first["protocol"] == "ipip":
        return f"{purpose} (protocol 4)"
    if not all(each["port"] for each in group):
        return purpose
    protocols = in_order(sorted(each["protocol"].upper() for each in group))
    ports = {str(each["port"]) for each in group}
    return f"{purpose} ({protocols} port{'s' if len(ports) > 1 else ''} {listed(ports, 'ports')})"
