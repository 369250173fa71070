"""Finds the network interfaces of machines that are down, or have lost their address or carrier."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine, remedy_in
from podwire.diagnosis.core.model.obstacle import (
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
    sole,
)
from podwire.diagnosis.core.routing.deviations import key_of, sentence
from podwire.emulator.base.commands import advise, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import format_ip, ip_version, parse_address
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Device, Mismatch
    from podwire.emulator.net.topology import Interface, Machine, Topology


@dataclass(frozen=True, slots=True)
class _Nic:
    """An interface as the cluster file configures it, and its device as the kernel has it."""

    node: str
    configured: Interface
    device: Device
    # The other machines on its link; only a routed network has them.
    far_ends: frozenset[str]
    # Whether the machine is isolated without it.
    is_only_link: bool

    @property
    def label(self) -> str:
        """Its name in a sentence, such as "tor-0's eth1 (to spine-0)"."""
        label = f"{self.node}'s {self.configured.name}"
        if self.far_ends and not self.is_only_link:
            label += f" (to {listed(self.far_ends, 'machines')})"
        return label

    def obstacle(self, kind: FindingKind, problem: str, remedy: str) -> Obstacle:
        """Return the obstacle for a failure of this interface."""
        nodes = frozenset([self.node])
        about_link = partial(about_machine, kind, Depth.LINK, self.node, problem, remedy)
        if self.is_only_link:
            finding = about_link(so=f"{self.node} reaches no other machine")
            return Obstacle(finding, Breaks.EVERYTHING, nodes)
        finding = about_link(so="no packet passes that link", peer=sole(self.far_ends))
        breaks = Breaks.EVERYTHING if self.far_ends else Breaks.NOTHING
        return Obstacle(finding, breaks, nodes, self.far_ends, segment=self.configured.segment)


def failed_interfaces(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the interfaces that are down or have lost their address."""
    for nic in _nics(evidence):
        name = nic.configured.name
        if not nic.device["up"]:
            yield _failure(
                evidence,
                nic,
                FindingKind.NIC_DOWN,
                problem=f"{nic.label} is down",
                default_repair=f"ip link set {name} up",
            )
        elif address := _lost_address(nic):
            lost = _without_address(evidence, nic, address)
            if not (successor := _successor(nic)):
                yield lost
            elif not _checks_its_address(evidence, nic.node):
                yield _renumbered(lost, nic, successor)


def renumbering(evidence: Evidence, name: str, address: str) -> Obstacle | None:
    """Return the obstacle of a node's interface that has another address in place of this one."""
    evidence = evidence.of_version(ip_version(parse_address(address)))
    for nic in (each for each in _nics(evidence) if each.node == name):
        lost = _lost_address(nic)
        if lost.partition("/")[0] == address and (successor := _successor(nic)):
            return _renumbered(_without_address(evidence, nic, lost), nic, successor)
    return None


def _without_address(evidence: Evidence, nic: _Nic, address: str) -> Obstacle:
    return _failure(
        evidence,
        nic,
        FindingKind.NIC_ADDRESS,
        problem=f"{nic.label} has lost its address {address}",
        default_repair=f"ip addr add {address} dev {nic.configured.name}",
    )


def is_replaced(evidence: Evidence, name: str, mismatch: Mismatch) -> bool:
    """Return whether a mismatch is a node's former address, which its daemon need not keep."""
    if mismatch["kind"] != "address" or not _checks_its_address(evidence, name):
        return False
    own = (nic for nic in _nics(evidence) if nic.node == name)
    return any(_lost_address(nic) == mismatch["wanted"] and _successor(nic) for nic in own)


def has_lost_address(evidence: Evidence, name: str) -> bool:
    """Return whether an interface of a machine lacks its configured address."""
    return any(_lost_address(nic) for nic in _nics(evidence) if nic.node == name)


def _successor(nic: _Nic) -> str:
    """Return another address of the device in the configured subnet, or ""."""
    subnet = nic.configured.addresses[0].subnet
    present = (address.partition("/")[0] for address in nic.device["addresses"])
    return next((each for each in present if parse_address(each) in subnet), "")


def _checks_its_address(evidence: Evidence, name: str) -> bool:
    """Return whether a node's daemon can follow a new address; ``settings`` reports if it must."""
    return any(each["unless_routed_to"] for each in evidence.nodes[name]["misconfigurations"])


def _renumbered(lost: Obstacle, nic: _Nic, successor: str) -> Obstacle:
    """Restate a lost address for an interface that still works, with another one."""
    old, remedy = nic.configured.addresses[0], remedy_in(lost.finding)
    if ip_version(old.ip) == 4:
        # Otherwise the newer address remains the source of the node's packets.
        route = f"ip route replace {old.subnet} dev {nic.configured.name} src {format_ip(old.ip)}"
        remedy = remedy.with_commands(*remedy.commands, on_node(nic.node, [route]))
    finding = about_machine(
        FindingKind.NIC_ADDRESS,
        Depth.LINK,
        nic.node,
        problem=f"{nic.label} has lost its address {old}, and has {successor} instead",
        so="other machines, which use the old one, do not reach it",
        remedy=remedy,
        peer=lost.finding.peer,
    )
    return replace(lost, finding=finding)


def _lost_address(nic: _Nic) -> str:
    """Return the first configured address, with its prefix length, if the device lacks it."""
    if not nic.configured.addresses:
        return ""
    wanted = str(nic.configured.addresses[0])
    present = [address.partition("/")[0] for address in nic.device["addresses"]]
    return "" if wanted.partition("/")[0] in present else wanted


def _failure(
    evidence: Evidence, nic: _Nic, kind: FindingKind, *, problem: str, default_repair: str
) -> Obstacle:
    """Return the obstacle of a failed interface, with the node's own account if it has one."""
    deviations = _deviations_behind(evidence, nic, kind)
    if deviations:
        # The node's own repair also restores the routes.
        repair = on_node(nic.node, [reported(deviations[-1]["repair"])])
        remedy = Remedy("Restore it", repair)
    else:
        # A brief state, which the map of a large cluster reads, has no deviations.
        repair = on_node(nic.node, [default_repair])
        remedy = Remedy("Restore it, and then the routes that it had", repair)
    for deviation in deviations:
        if deviation["reason"]:
            problem = sentence(nic.node, deviation)

    obstacle = nic.obstacle(kind, problem, remedy)
    obstacle.deviations += deviations
    return obstacle


def _deviations_behind(evidence: Evidence, nic: _Nic, kind: FindingKind) -> list[Mismatch]:
    """Return the deviations of a machine that state, or cause, the failure of its interface."""
    key = "down" if kind is FindingKind.NIC_DOWN else "address"
    has_lost_ipv6 = kind is FindingKind.NIC_ADDRESS and evidence.version == 6
    root_namespace = evidence.nodes[nic.node]["namespaces"][0]
    deviations = []
    for deviation in root_namespace["deviations"]:
        if deviation["device"] not in ("", nic.configured.name):
            continue
        # A sysctl or an MTU has a reason if it has disabled IPv6.
        if key_of(deviation) == key or (has_lost_ipv6 and deviation["reason"]):
            deviations.append(deviation)
    return deviations


def lost_carriers(evidence: Evidence, roots: Sequence[Obstacle]) -> list[Obstacle]:
    """Add the interfaces without a carrier to the effects of ``roots``, and return the rest."""
    unexplained: list[Obstacle] = []
    for nic in _nics(evidence):
        if nic.device["carrier"] or not nic.device["up"]:
            continue
        # The other end of the link may be among the unexplained ones.
        root = _physical_fault_at(nic, [*roots, *unexplained])
        if root is not None:
            root.add_effects([f"{nic.node}'s {nic.configured.name} has no carrier."])
        else:
            problem = f"{nic.label} has no carrier"
            remedy = advise(
                Remedy("Check that the other end of the link runs and is up", suggest("status")),
                in_browser="Check on the map that the other end of the link runs and is up",
            )
            unexplained.append(nic.obstacle(FindingKind.NO_CARRIER, problem, remedy))
    return unexplained


def _physical_fault_at(nic: _Nic, obstacles: Iterable[Obstacle]) -> Obstacle | None:
    """Return the first failed machine or link between an interface and one of its far ends."""
    for obstacle in obstacles:
        if not obstacle.loses_all_packets:
            continue
        for far_end in nic.far_ends:
            if obstacle.is_on_link(nic.node, far_end, nic.configured.segment):
                return obstacle
    return None


def _nics(evidence: Evidence) -> Iterator[_Nic]:
    """Yield the interfaces of the machines that have responded and are fully started."""
    for machine in evidence.topology.machines:
        node = evidence.nodes.get(machine.name)
        if not node or machine.name in evidence.starting:
            continue
        devices = {device["name"]: device for device in node["namespaces"][0]["devices"]}
        interfaces = _data_interfaces(machine)
        for interface in interfaces:
            if interface.name in devices:
                yield _Nic(
                    node=machine.name,
                    configured=interface,
                    device=devices[interface.name],
                    far_ends=_far_ends(evidence.topology, machine, interface),
                    is_only_link=machine.kind != "router" and len(interfaces) == 1,
                )


def _data_interfaces(machine: Machine) -> Sequence[Interface]:
    """Return a machine's interfaces; that of the management network only if it has no other."""
    return [nic for nic in machine.interfaces if nic.segment != MANAGEMENT] or machine.interfaces


def _far_ends(topology: Topology, machine: Machine, interface: Interface) -> frozenset[str]:
    if not topology.is_routed:
        return frozenset()
    on_segment = frozenset(port.machine.name for port in topology.ports[interface.segment])
    return on_segment - {machine.name}
