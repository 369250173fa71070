"""Decides which faults a packet suffers on one hop of a routed network.

A fault acts on the links between its sides that have a router at one end.  It also acts on the
packets between its machines that take other paths: on their first hop if their destination is a
known address, otherwise (a Service's address, for example) on their last one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.node.fabric.core.neighbors import adjacent_ports
from podwire.emulator.net.faults import impairments, machine

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.faults import Impairment, LinkFault
    from podwire.emulator.net.topology import Topology


class Hop(NamedTuple):
    """The names of a packet's machines; "" if an address is unknown."""

    sender: str
    receiver: str
    source: str
    destination: str


class HopFaults:
    """The faults between the machines of a topology."""

    def __init__(self, topology: Topology, faults: Iterable[LinkFault]) -> None:
        self._topology = topology
        self._routers = {each.name for each in topology.of_kind("router")}
        self._faults = tuple(faults)
        self._of_paths = tuple(filter(self._acts_on_paths, self._faults))

    @property
    def depend_on_addresses(self) -> bool:
        """Whether packets on one link can suffer different faults."""
        return bool(self._of_paths)

    def on_link(self, sender: str, receiver: str) -> tuple[Impairment, ...]:
        """Return what all packets to a neighbor suffer."""
        found = (each for each in self._faults if self._is_on_link(each, sender, receiver))
        return impairments(found, machine(sender), machine(receiver))

    def on_path(self, hop: Hop) -> tuple[Impairment, ...]:
        """Return what a packet suffers in addition to ``on_link``."""
        is_first = hop.sender not in self._routers or hop.source == hop.sender
        is_last = hop.receiver not in self._routers or hop.destination == hop.receiver
        if not is_first and not is_last:
            return ()
        # On the first and the last hop, that end of the path is known whatever the addresses are.
        start = hop.sender if is_first else hop.source
        end = hop.receiver if is_last else hop.destination
        if start == end:
            return ()
        found = []
        for fault in self._of_paths:
            is_left_to_link = self._is_on_link(fault, hop.sender, hop.receiver)
            if is_left_to_link or self._has_link(fault, start, end):
                continue
            acts_first = _acts_on_first_hop(fault, start, hop.destination)
            # Other faults must act once, but a cut loses nothing more by acting twice.
            acts_last = not acts_first or fault.impairment.loss == 100
            if (is_first and acts_first) or (is_last and acts_last):
                found.append(fault)
        return impairments(found, machine(start), machine(end))

    def _is_on_link(self, fault: LinkFault, sender: str, receiver: str) -> bool:
        has_router = sender in self._routers or receiver in self._routers
        if has_router and not fault.far and not self._names_router(fault):
            return False
        return fault.affects(machine(sender), machine(receiver))

    def _has_link(self, fault: LinkFault, one: str, other: str) -> bool:
        """Whether the fault means the link of two machines, one of which is a router."""
        if not fault.far or self._routers.isdisjoint((one, other)):
            return False
        return other in self._neighbors(one)

    def _neighbors(self, name: str) -> set[str]:
        known = self._topology.by_name.get(name)
        ports = adjacent_ports(self._topology, known) if known else []
        return {port.machine.name for port in ports}

    def _names_router(self, fault: LinkFault) -> bool:
        return any(each.name in self._routers for each in fault.near)

    def _acts_on_paths(self, fault: LinkFault) -> bool:
        if not fault.far:
            return not self._names_router(fault)
        near, far = {each.name for each in fault.near}, {each.name for each in fault.far}
        if len(near) == len(far) == 1:
            return not self._has_link(fault, *near, *far)
        # Between two zones, for example, the links of their routers already impair every packet.
        has_trunk = any(
            self._neighbors(each) & far & self._routers for each in near & self._routers
        )
        return fault.impairment.loss == 100 or not has_trunk


def _acts_on_first_hop(fault: LinkFault, start: str, destination: str) -> bool:
    """Whether the first hop can decide: it knows the destination, or that does not matter."""
    isolates_start = not fault.far and not machine(start).isdisjoint(fault.near)
    return bool(destination) or isolates_start
