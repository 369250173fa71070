"""Turns the traffic that firewalls block into one finding for each set of related rules.

Each node evaluates its own firewall for the traffic that its daemons need, and reports a
``Blocked`` entry for each purpose, port and rule.  One rule can block several purposes, and one
purpose can be blocked by several rules, such as one in INPUT and one in OUTPUT.  Entries that are
connected in either way form a group, so that a single remedy lets all of their traffic pass.

A remedy keeps a firewall that denies by default.  It undoes the one of the node's last 64 changes
that blocked the traffic, or else accepts only that traffic, on up to 8 machines.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.journal.machine_changes import made_in, shown_command
from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.model.groups import by_key, partition
from podwire.diagnosis.core.model.obstacle import (
    API_SERVER,
    ETCD,
    MAX_NAMES,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    in_natural_order,
    listed,
    on_node,
    reported,
    sole,
)
from podwire.diagnosis.core.packets.journey import ROOT
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text import phrases
from podwire.emulator.net.rule_text import parse_rule

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Blocked, Mismatch, NodeState


class _Impact(NamedTuple):
    breaks: Breaks
    consequence: str


# By ``Blocked.affects``, the most serious first.
_IMPACTS: Final = {
    "pods": _Impact(Breaks.PODS, "no traffic passes between its pods and those on {peers}"),
    "forwarding": _Impact(Breaks.NOTHING, "such connections to or from its pods fail"),
    "transit": _Impact(Breaks.NOTHING, "such packets are lost if their path leads through it"),
    "api": _Impact(
        Breaks.SERVICES | Breaks.KUBELET, "its rules for Services and its pods are outdated"
    ),
    "routes": _Impact(Breaks.ROUTES, "it cannot reliably exchange routes with {peers}"),
    "clients": _Impact(Breaks.NOTHING, "new connections to that server from {peers} fail"),
    "node-ports": _Impact(Breaks.NOTHING, "clients cannot reach Services at this node's address"),
    "kubelet": _Impact(
        Breaks.NOTHING, "a real API server could not fetch logs or run commands there"
    ),
}
# The values of ``Blocked.affects`` whose traffic is exchanged with the API server.
_WITH_API_SERVER: Final = ("api", "kubelet")


def blocking_firewalls(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield an obstacle for each group of related rules; nodes with equal rules share it."""
    tunnels = _tunnels_in_use(evidence)
    # Both are keyed by the text of a group, because its entries are not hashable.
    groups: dict[str, list[Blocked]] = {}
    names: dict[str, list[str]] = {}
    for name, node in evidence.nodes.items():
        needed = [entry for entry in node["blocked"] if _is_needed(entry, tunnels)]
        for group in _related(needed):
            key = repr(group)
            groups.setdefault(key, group)
            names.setdefault(key, []).append(name)
    for key, group in groups.items():
        yield _obstacle(evidence, names[key], group)


def _tunnels_in_use(evidence: Evidence) -> set[tuple[str, int]]:
    """Return the protocol and the port of each tunnel between nodes."""
    transports = set()
    for node in evidence.nodes.values():
        for tunnel in node["tunnels"]:
            protocol = "udp" if tunnel["port"] else tunnel["kind"]
            transports.add((protocol, tunnel["port"]))
    return transports


def _is_needed(entry: Blocked, tunnels: Container[tuple[str, int]]) -> bool:
    """Return whether the cluster has this traffic; a router reports every kind of tunnel."""
    if entry["affects"] != "transit" or entry["protocol"] == "tcp":
        return True
    return (entry["protocol"], entry["port"]) in tunnels


def _related(entries: Iterable[Blocked]) -> list[list[Blocked]]:
    """Group the entries that are connected by a common rule or purpose."""
    groups: list[list[Blocked]] = []
    for entry in entries:
        # A new entry joins all groups that it is related to into one.
        joined, separate = partition(groups, partial(_is_related, entry))
        groups = [*separate, [*chain.from_iterable(joined), entry]]
    return groups


def _is_related(entry: Blocked, group: Iterable[Blocked]) -> bool:
    return any(entry["rule"] == e["rule"] or entry["purpose"] == e["purpose"] for e in group)


def _obstacle(evidence: Evidence, names: Sequence[str], group: Sequence[Blocked]) -> Obstacle:
    """Return the obstacle of a group of entries that each of the machines ``names`` reports."""
    by_seriousness = list(_IMPACTS)
    group = sorted(group, key=lambda entry: by_seriousness.index(entry["affects"]))
    worst = group[0]

    by_purpose = by_key((entry["purpose"], entry) for entry in group)
    peers: set[str] = set()
    breaks = Breaks.NOTHING
    for entry in group:
        # The clients of a server lose nothing else, so they are no side of the obstacle.
        if entry["affects"] != "clients" or worst["affects"] == "clients":
            peers.update(_peers(evidence, entry))
        breaks |= _IMPACTS[entry["affects"]].breaks

    traffic = [_traffic(entries) for entries in by_purpose.values()]
    effects: tuple[str, ...] = ()
    if len(traffic) >= MAX_NAMES:
        effects = tuple(f"It also blocks {other}." for other in traffic[1:])
        traffic = [traffic[0], "other traffic"]

    effects += tuple(
        f"New connections to {entry['purpose']} from {_all_of(entry['peers'])} fail."
        for entry in group
        if entry["affects"] == "clients" and entry is not worst
    )

    if worst["affects"] == "clients":
        peer_names, peer = _all_of(worst["peers"]), ""
    elif all(entry["peers"] for entry in by_purpose[worst["purpose"]]):
        peer_names, peer = listed(peers), sole(peers)
    else:
        peer_names, peer = "other nodes", ""

    finding = about_machine(
        FindingKind.FIREWALL_DROP,
        Depth.FIREWALL,
        names[0],
        problem=_problem(names, group, traffic) + _after_flush(names, worst, evidence),
        so=_consequence(worst, evidence.nodes[names[0]], peer_names),
        remedy=_remedy(names, group, evidence),
        peer=peer,
    )
    return Obstacle(
        replace(finding, effects=effects),
        breaks,
        nodes=frozenset(names),
        peers=frozenset(peers),
        filters_transit=any(entry["affects"] == "transit" for entry in group),
    )


def _all_of(clients: Sequence[str]) -> str:
    return phrases.listed(in_natural_order(clients), MAX_REPAIRED)


def _problem(names: Sequence[str], group: Sequence[Blocked], traffic: Sequence[str]) -> str:
    """Return a sentence such as "node-0's firewall drops BGP (TCP port 179) in INPUT"."""
    rules = [parse_rule(entry["rule"]) for entry in group]
    firewall = f"{names[0]}'s firewall" if len(names) == 1 else f"On {listed(names)}, the firewall"
    verb = "rejects" if all(rule.rejects for rule in rules) else "drops"
    preposition = "by the policy of" if all(rule.is_policy for rule in rules) else "in"
    chains = phrases.listed(rule.place for rule in rules)
    when = " once a connection is open" if all(entry.get("is_data") for entry in group) else ""
    return f"{firewall} {verb} {phrases.listed(traffic)} {preposition} {chains}{when}"


def _after_flush(names: Sequence[str], entry: Blocked, evidence: Evidence) -> str:
    """Return a clause on the command that has removed a dropping policy's exceptions, or ""."""
    if len(names) > 1 or not parse_rule(entry["rule"]).is_policy:
        return ""
    name = entry["rule"].partition("-P ")[2].partition(" ")[0]
    for made in made_in((names[0], ROOT), evidence):
        removed = [each["before"] for each in made.change["effects"] if not each["after"]]
        count = sum(rule.startswith(f"-A {name} ") and rule.endswith("ACCEPT") for rule in removed)
        if count > 1:
            return f", after {shown_command(made.change)} removed {count} of its accepting rules"
    return ""


def _consequence(entry: Blocked, node: NodeState, peer_names: str) -> str:
    """Return a clause on what fails without an entry's traffic."""
    consequence = _IMPACTS[entry["affects"]].consequence.format(peers=peer_names)
    is_down = any(each["peer"] == API_SERVER and not each["up"] for each in node["sessions"])
    if entry["affects"] == "api" and not is_down:
        return "no new connection to it succeeds, and Services and pods may not be kept up to date"
    protocol = entry["session"]
    for session in node["sessions"]:
        if session["protocol"] == protocol and not session["up"]:
            return f"{consequence}: {protocol} sessions are down"
    return consequence


def _remedy(names: Sequence[str], group: Sequence[Blocked], evidence: Evidence) -> str:
    action = "Let this traffic pass"
    if len(names) > MAX_REPAIRED:
        action += f" (here for {MAX_REPAIRED} of {len(names)} machines)"
    repairs = [reported(entry["repair"]) for entry in group]
    commands = [on_node(name, repairs) for name in names[:MAX_REPAIRED]]
    for entry in group:
        commands += repairs_for_next_pod(names[0], entry, evidence)
    return Remedy(action, *dict.fromkeys(commands))


def repairs_for_next_pod(name: str, entry: Blocked, evidence: Evidence) -> list[str]:
    """Return an entry's repair for the nodes with the same default-deny rule but no pod yet."""
    if f"-s {evidence.pod_cidr} -j " not in entry["repair"]:
        return []

    def denials(node: NodeState) -> list[Mismatch]:
        deviations = node["namespaces"][0]["deviations"]
        found = (each for each in deviations if each["kind"] == "default-deny")
        return [each for each in found if each["repair"] in entry["repair"]]

    own = denials(evidence.nodes[name])
    alike = []
    for machine in evidence.topology.of_kind("node") if own else ():
        node = evidence.nodes.get(machine.name)
        if node and len(node["namespaces"]) == 1 and denials(node) == own:
            alike.append(machine.name)
    return [on_node(other, [reported(entry["repair"])]) for other in alike[:MAX_REPAIRED]]


def _peers(evidence: Evidence, entry: Blocked) -> Sequence[str]:
    """Return the machines at the other end of an entry's traffic."""
    if entry["affects"] in _WITH_API_SERVER:
        return [API_SERVER]
    if entry["purpose"] == ETCD and entry["affects"] != "clients":
        return [ETCD]
    return entry["peers"] or [*evidence.nodes]


def _traffic(entries: Sequence[Blocked]) -> str:
    """Return a phrase for the entries of one purpose, such as "BGP (TCP port 179)"."""
    first = entries[0]
    purpose = first["purpose"]
    if first["affects"] == "clients":
        purpose = f"connections to {purpose}"
    elif first["affects"] in _WITH_API_SERVER or purpose == ETCD:
        purpose = f"traffic with {purpose}"
    if first["protocol"] == "ipip":
        return f"{purpose} (protocol 4)"

    protocols, ports = set(), set()
    for entry in entries:
        if not entry["port"]:
            return purpose
        protocols.add(entry["protocol"].upper())
        ports.add(str(entry["port"]))
    noun = "port" if len(ports) == 1 else "ports"
    return f"{purpose} ({phrases.listed(sorted(protocols))} {noun} {listed(ports, 'ports')})"
