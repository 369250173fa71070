"""Finds why nodes cannot reach the addresses that their peers announce for the pod network.

A pod network may run over a user's VPN on purpose.  If the VPN fails on one node, moving the whole
cluster to another interface is the wrong remedy.  So the journal's changes of devices, addresses
and routes are undone in a copy of the evidence, in which ``added_addresses`` follows the routes.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.machine_changes import (
    made_in,
    parse_route,
    shown_command,
    undo_line,
)
from podwire.diagnosis.core.model.finding import (
    Depth,
    FindingKind,
    Removal,
    about_machine,
    removing,
)
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle, listed, on_node
from podwire.diagnosis.core.packets.journey import ROOT
from podwire.diagnosis.core.routing.added_addresses import device_with, reaches
from podwire.diagnosis.core.routing.deletions import undo_of
from podwire.diagnosis.core.views.places import NetworkNamespace
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import Prefix, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.diagnosis.core.journal.machine_changes import Made
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_changes import ChangeKey, KernelEffect
    from podwire.emulator.host.control.node_state import Device, Route

# The newest changes of one machine that are tried, and how many are undone for one path.
MAX_SUSPECTS: Final = 4
MAX_TOGETHER: Final = 2
_CONSEQUENCE: Final = "nodes do not reach each other at the addresses that the pod network uses"


class LostPaths:
    """The faults between the addresses that nodes announce, in one IP version.

    ``announced`` has the addresses that are not in the cluster file, by node.
    """

    def __init__(self, evidence: Evidence, announced: Mapping[str, str]) -> None:
        self._evidence = evidence
        self._announced = announced
        # The changes that were found so far, and the evidence without them.
        self._culprits: list[Made] = []
        self._repaired = evidence

    def explain(self, owner: str, peers: Sequence[str]) -> list[Obstacle]:
        """Return why ``peers`` do not reach a node's address; nothing if its choice is to blame."""
        address = self._announced[owner]
        if len(self._announced) == 1 and not device_with(self._evidence, owner, address):
            return []  # The daemon only has to detect another address.
        return self._by_changes(owner, peers) or self._by_state(owner, peers)

    def _by_changes(self, owner: str, peers: Sequence[str]) -> list[Obstacle]:
        """Return the changes without which all the peers would reach a node's address."""
        address, repaired, culprits = self._announced[owner], self._repaired, [*self._culprits]
        for peer in peers:
            suspects = [
                made
                for name in (owner, peer)
                for made in _suspects(self._evidence, name, address)
                if made not in culprits
            ]
            for changes in _selections(suspects):
                trial = _without(changes, repaired)
                if reaches(trial, peer, owner, address):
                    repaired = trial
                    culprits += changes
                    break
            else:
                return []
        self._repaired, self._culprits = repaired, culprits
        return [
            _between(_describe(made, self._evidence), owner, peers)
            for made in culprits
            if made.node == owner or made.node in peers
        ]

    def _by_state(self, owner: str, peers: Sequence[str]) -> list[Obstacle]:
        """Return the nodes that are not connected to a network that works between others."""
        device = device_with(self._evidence, owner, self._announced[owner])
        if device is None:
            return []
        for peer in peers:
            chosen = device_with(self._evidence, peer, self._announced.get(peer, ""))
            if chosen is None or chosen["name"] != device["name"]:
                return []
        pair = next((e for e in combinations(self._announced, 2) if self._connects(*e)), None)
        if pair is None:
            return []
        outsiders = peers if owner in pair or self._connects(owner, pair[0]) else [owner]
        return [_between(self._outsider(name, pair), owner, peers) for name in outsiders]

    def _connects(self, one: str, other: str) -> bool:
        ends = (one, other), (other, one)
        return all(reaches(self._evidence, a, b, self._announced[b]) for a, b in ends)

    def _outsider(self, name: str, pair: tuple[str, str]) -> Finding:
        """Describe a node whose interface does not connect it to a working pair of nodes."""
        device = device_with(self._evidence, name, self._announced[name])
        assert device is not None
        label = device["name"]
        if device["up"]:
            kind = FindingKind.WRONG_INTERFACE
            problem = (
                f"{name}'s {label} ({self._announced[name]}) does not connect it to all other "
                f"nodes, although {listed(pair)} reach each other"
            )
            commands = [f"ip -d addr show dev {label}", "ip route show table all"]
            remedy = Remedy(
                "Compare the device and the routes with theirs", on_node(name, commands)
            )
        else:
            kind, problem = FindingKind.DEVICE_DOWN, f"{name}'s device {label} is down"
            remedy = Remedy("Repair it", on_node(name, [f"ip link set dev {label} up"]))
        return about_machine(kind, Depth.CONFIGURATION, name, problem, remedy, so=_CONSEQUENCE)


def _between(finding: Finding, owner: str, peers: Sequence[str]) -> Obstacle:
    """Return the obstacle between the node of a finding and the other end of its lost paths."""
    others = peers if finding.node == owner else [owner]
    breaks = Breaks.ROUTES | Breaks.PODS
    return Obstacle(finding, breaks, frozenset([finding.node]), frozenset(others))


def _suspects(evidence: Evidence, name: str, address: str) -> list[Made]:
    """Return the first effect of each change that may have cut a machine's path to an address."""
    ip = parse_address(address)
    found: dict[ChangeKey, Made] = {}
    for made in made_in((name, ROOT), evidence):
        effect = made.effect
        if effect["kind"] == "route":
            is_alone = all(each["kind"] == "route" for each in made.change["effects"])
            is_suspect = is_alone and ip in Prefix.parse_any(effect["subject"])
        elif effect["kind"] in ("device", "address"):
            is_suspect = made.is_removal and effect["after"] in ("", "down")
        else:
            continue
        if is_suspect and made.change["undo"]:
            found[made.key] = made
    return [*found.values()][:MAX_SUSPECTS]


def _selections(suspects: Sequence[Made]) -> Iterator[tuple[Made, ...]]:
    """Yield the sets of changes to try, the smallest first."""
    for size in range(MAX_TOGETHER + 1):
        yield from combinations(suspects, size)


def _without(changes: Sequence[Made], evidence: Evidence) -> Evidence:
    """Return evidence of one IP version with the devices and routes from before some changes."""
    if not changes:
        return evidence
    nodes = dict(evidence.nodes)
    for made in changes:
        root, *others = nodes[made.node]["namespaces"]
        devices, routes = {each["name"]: each for each in root["devices"]}, root["routes"]
        for effect in made.change["effects"]:
            if effect["kind"] == "route":
                routes = _former_routes(routes, effect)
            elif device := _former_device(devices.get(effect["device"]), effect, evidence):
                devices[device["name"]] = device
        root = {**root, "devices": [*devices.values()], "routes": routes}
        nodes[made.node] = {**nodes[made.node], "namespaces": [root, *others]}
    return replace(evidence, nodes=nodes, origin=None, ranges={})


def _former_device(
    device: Device | None, effect: KernelEffect, evidence: Evidence
) -> Device | None:
    """Return a device as it was before an effect; a deleted one is like that of another node."""
    if device is None:
        for node in evidence.nodes.values():
            for each in node["namespaces"][0]["devices"]:
                if each["name"] == effect["device"] and effect["kind"] == "device":
                    return {**each, "addresses": [], "up": True}
        return None
    if effect["kind"] == "address" and effect["before"]:
        return {**device, "addresses": [*device["addresses"], effect["subject"]]}
    return {**device, "up": True} if effect["before"] == "up" else device


def _former_routes(routes: Sequence[Route], effect: KernelEffect) -> list[Route]:
    """Return a namespace's routes as they were before an effect."""
    former = [*routes]
    if effect["after"]:
        added = parse_route(effect["subject"], effect["after"])
        fields = "dst", "via", "table"
        former = [each for each in former if any(each.get(x) != added.get(x) for x in fields)]
    if effect["before"]:
        former.append(parse_route(effect["subject"], effect["before"]))
    return former


def _describe(made: Made, evidence: Evidence) -> Finding:
    """Return the finding for a change, whose remedy is its undo."""
    name, effect = made.node, made.effect
    if effect["kind"] == "address":
        kind = FindingKind.ADDRESS_MISSING
        problem = f"{name} has lost its address {effect['subject']} on {effect['device']}"
    elif effect["kind"] == "device" and effect["after"]:
        kind, problem = FindingKind.DEVICE_DOWN, f"{name}'s device {effect['subject']} is down"
    elif effect["kind"] == "device":
        kind, problem = FindingKind.DEVICE_MISSING, f"{name} has lost {effect['subject']}"
    elif effect["after"]:
        kind, problem = FindingKind.STRAY_ROUTE, f"{name} has the stray route '{effect['after']}'"
    else:
        kind, problem = FindingKind.ROUTE_MISSING, f"{name} lacks the route to {effect['subject']}"
    remedy = Remedy("Undo that change", undo_line(name, made.change), purpose="undo")
    problem += f" since {shown_command(made.change)}"
    finding = about_machine(kind, Depth.CONFIGURATION, name, problem, remedy, so=_CONSEQUENCE)
    if effect["before"]:
        undo = undo_of([made], evidence)
        return removing(finding, undo and undo._replace(needs_reaction=True))
    place = NetworkNamespace(name, evidence.nodes[name]["namespaces"][0], version=evidence.version)
    # The routes of BGP return only when its sessions do.
    deletions = tuple(map(place.deletion, made.change["undo"]))
    return removing(finding, Removal(deletions, needs_reaction=True))
