"""Which interfaces of other machines a machine's NICs are connected to.

All NICs of a machine share one link transport, because a datagram's sender identifies the link.
Only machines with several links between them need more: their n-th common link uses *lane* n, a
transport with other ports.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.topology import Address, Interface, Machine, mac_of

if TYPE_CHECKING:
    from podwire.emulator.net.topology import Port, Topology

# Each lane but the first has two ports from here on, below the range of NodePorts.
FIRST_LANE_PORT: Final = 18470


class Neighbor(NamedTuple):
    """Another machine's interface, and the name of the local NIC on its segment."""

    nic: str
    ip: int
    mac: bytes
    lane: int


def lane_ports(lane: int, first: tuple[int, int]) -> tuple[int, int]:
    """Return a lane's VXLAN port and raw IP tunnel port, given those of the ``first``."""
    return (FIRST_LANE_PORT + 2 * lane, FIRST_LANE_PORT + 2 * lane + 1) if lane else first


def adjacent_ports(topology: Topology, machine: Machine) -> list[Port]:
    """Return the interfaces on a machine's segments, including its own."""
    return [port for nic in machine.interfaces for port in topology.ports[nic.segment]]


def lane_count(topology: Topology, machine: Machine) -> int:
    """Return the number of lanes that a machine needs, also for nodes that join its rack later."""
    if len(machine.interfaces) == 1:
        return 1
    ports = adjacent_ports(topology, machine)
    common = Counter(port.machine.name for port in ports if port.machine.name != machine.name)
    return max(2 if machine.loopback else 1, *common.values(), 1)


def neighbors(own: Machine, other: Machine) -> list[Neighbor]:
    """Return the interfaces of ``other`` that share a segment with ``own``."""
    nics = {nic.segment: nic.name for nic in own.interfaces}
    common = sorted(
        (each for each in other.interfaces if each.segment in nics), key=lambda each: each.segment
    )
    return [
        Neighbor(nics[each.segment], each.addresses[0].ip, each.mac, lane)
        for lane, each in enumerate(common)
    ]


def machine_at(topology: Topology, ip: int) -> Machine | None:
    """Return the machine with an address; None if no segment contains it.

    A machine that has joined later has no name.  Its interfaces follow from the address.
    """
    if (known := topology.by_address.get(ip)) is not None:
        return known
    segment = next((each for each in topology.segments if ip in each.prefixes[0]), None)
    if segment is None:
        return None
    subnets = {segment.name: segment.prefixes[0]}
    tors = [each for each in topology.of_kind("router") if each.role == "tor"]
    rack = next((each.rack for each in tors if each.nic.segment == segment.name), None)
    subnets |= {tor.nic.segment: tor.nic.addresses[0].subnet for tor in tors if tor.rack == rack}
    host = ip - segment.prefixes[0].network
    interfaces = []
    for name, subnet in subnets.items():
        address = Address(subnet.network + host, subnet.length)
        interfaces.append(Interface("", mac_of(address.ip), 0, (address,), name))
    return Machine("", "node", tuple(interfaces))
