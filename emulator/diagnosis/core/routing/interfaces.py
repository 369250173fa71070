"""Finds the network interfaces of machines that are down, or lack their address or carrier."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.commands import suggest
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import Breaks, Obstacle, listed, on_node, reported
from podwire.emulator.diagnosis.core.routing.deviations import key_of, sentence
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Device
    from podwire.emulator.net.topology import Interface, Machine


class _Nic:
    """An interface as the cluster file configures it, and its device."""

    def __init__(self, machine: Machine, nic: Interface, device: Device, ends: set[str]) -> None:
        self.node, self.nic, self.device, self.ends = machine.name, nic, device, ends
        self.is_only_link = machine.kind != "router" and len(_links(machine)) == 1
        self.label = f"{self.node}'s {nic.name}"
        if ends and not self.is_only_link:
            self.label += f" (to {listed(ends, 'machines')})"

    def failure(self, kind: FindingKind, cause: str, remedy: str) -> Obstacle:
        """Return an obstacle on this link."""
        nodes, peers, segment = frozenset([self.node]), frozenset(self.ends), self.nic.segment
        so, breaks = "no packet passes that link", Breaks.EVERYTHING if peers else Breaks.NOTHING
        if self.is_only_link:
            so, breaks = f"{self.node} reaches no other machine", Breaks.EVERYTHING
            peers, segment = frozenset(), ""
        peer = min(peers) if len(peers) == 1 else ""
        finding = about_machine(kind, Depth.LINK, self.node, cause, remedy, peer, so)
        return Obstacle(finding, breaks, nodes, peers, segment=segment)


def _links(machine: Machine) -> Sequence[Interface]:
    """Return a machine's interfaces; that of the management network only if it has no other."""
    return [e for e in machine.interfaces if e.segment != MANAGEMENT] or machine.interfaces


def _nics(evidence: Evidence) -> Iterator[_Nic]:
    topology = evidence.topology
    for machine in topology.machines:
        if (node := evidence.nodes.get(machine.name)) and machine.name not in evidence.starting:
            devices = {each["name"]: each for each in node["namespaces"][0]["devices"]}
            for nic in (each for each in _links(machine) if each.name in devices):
                ports = topology.ports[nic.segment] if topology.is_routed else ()
                ends = {each.machine.name for each in ports} - {machine.name}
                yield _Nic(machine, nic, devices[nic.name], ends)


def failed_interfaces(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the interfaces that are down or have lost their address."""
    for each in _nics(evidence):
        name, address = each.nic.name, str(next(iter(each.nic.addresses), ""))
        present = {held.partition("/")[0] for held in each.device["addresses"]}
        if not each.device["up"]:
            kind, key, cause = FindingKind.NIC_DOWN, "down", f"{each.label} is down"
            repair: Sequence[str] = f"ip link set {name} up"
        elif address and address.partition("/")[0] not in present:
            kind, key = FindingKind.NIC_ADDRESS, "address"
            cause = f"{each.label} has lost its address {address}"
            repair = f"ip addr add {address} dev {name}"
        else:
            continue
        root = evidence.nodes[each.node]["namespaces"][0]
        own = (e for e in root.get("deviations", ()) if e.get("device") in ("", name))
        # A sysctl or an MTU has a reason if it has disabled IPv6.
        lacks_ipv6 = key == "address" and evidence.version == 6
        deviations = [e for e in own if key_of(e) == key or (lacks_ipv6 and e["reason"])]
        # The node's own repair also restores the routes; nodes of earlier releases report none.
        action = "Restore it" if deviations else "Restore it, and then the routes that it had"
        for found in deviations:
            repair = reported(found["repair"])
            cause = sentence(each.node, found) if found["reason"] else cause
        obstacle = each.failure(kind, cause, f"{action}: {on_node(each.node, [repair])}")
        obstacle.deviations += deviations
        yield obstacle


def lost_carriers(evidence: Evidence, roots: Sequence[Obstacle]) -> list[Obstacle]:
    """Add the interfaces without a carrier to the effects of ``roots``, and return the rest."""
    found: list[Obstacle] = []
    for each in (e for e in _nics(evidence) if e.device["up"] and not e.device["carrier"]):
        physical = (e for e in (*roots, *found) if e.is_physical and Breaks.PODS in e.breaks)
        on_link = (e for e in physical if e.segment in ("", each.nic.segment))
        causes = (e for e in on_link for far in each.ends if e.adjoins(each.node, far))
        if root := next(causes, None):
            root.add_effects([f"{each.node}'s {each.nic.name} has no carrier."])
        else:
            cause = f"{each.label} has no carrier"
            remedy = f"Check that the other end of the link runs and is up: {suggest('status')}"
            found.append(each.failure(FindingKind.NO_CARRIER, cause, remedy))
    return found
