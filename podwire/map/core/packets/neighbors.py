"""The machines at the other end of a NIC's frames, and the host's sockets that carry the frames."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.node.fabric.core.neighbors import Neighbor, lane_ports, neighbors
from podwire.emulator.net.stack.devices.underlay import vxlan_source_port
from podwire.emulator.net.wire import ethernet, ip, ipv4

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.net.topology import Topology
    from podwire.map.core.packets.points import CapturePoint


class Sockets(NamedTuple):
    """The address of a machine's process on the host, and the ports at which it receives."""

    host: str
    vxlan_port: int
    carrier_port: int


class HostDatagram(NamedTuple):
    """The real datagram that carries a frame.  A capture does not see its source port."""

    sender: str
    src: str
    receiver: str
    dst: str
    dst_port: int
    is_vxlan: bool


class Neighbors:
    """The machines on the segment of a capture point; there are none unless it is a NIC."""

    def __init__(
        self, point: CapturePoint, topology: Topology, sockets: Mapping[str, Sockets]
    ) -> None:
        """``sockets`` is empty in virtual time."""
        self._point = point
        self._sockets = sockets
        own = topology.by_name[point.machine]
        self._own_addresses = {nic.name: nic.addresses[0].ip for nic in own.interfaces}
        # The servers share the gateway's MAC address, so their IP addresses identify them.
        self._peer = topology.by_name.get(point.peer)
        self._server_addresses = {
            address for server in topology.of_kind("server") for address in server.addresses
        }
        self._macs: dict[str, bytes] = {}
        self._by_mac: dict[bytes, tuple[str, Neighbor]] = {}
        for machine in topology.machines:
            for neighbor in neighbors(own, machine):
                if neighbor.nic == point.interface and machine is not own and not point.pod:
                    self._macs[machine.name] = neighbor.mac
                    self._by_mac[neighbor.mac] = machine.name, neighbor

    def __contains__(self, machine: str) -> bool:
        return machine in self._macs

    def is_on_link(self, frame: bytes, *, outbound: bool) -> bool:
        """Return whether a frame is from or to the point's peer; without one, all frames are."""
        if self._peer is None:
            return True
        if self._peer.kind == "server":
            return _other_ip(frame, outbound) in self._peer.addresses
        if self._peer.kind == "gateway" and _other_ip(frame, outbound) in self._server_addresses:
            return False
        mac = _other_mac(frame, outbound)
        return mac == self._macs[self._point.peer] or ethernet.is_group(mac)

    def datagram_of(self, frame: bytes, vxlan_port: int, *, outbound: bool) -> HostDatagram | None:
        """Return the datagram of a frame between two processes.

        ``vxlan_port`` is the emulated port whose packets the NIC sends as real VXLAN.
        """
        name, neighbor = self._by_mac.get(_other_mac(frame, outbound), ("", None))
        if neighbor is None or not {name, self._point.machine} <= self._sockets.keys():
            return None
        ends = [(self._point.machine, self._own_addresses[neighbor.nic]), (name, neighbor.ip)]
        (sender, src_ip), (receiver, dst_ip) = ends if outbound else reversed(ends)
        packet = frame[ethernet.HEADER_LEN :]
        is_ipv4 = ethernet.ethertype(frame) == ethernet.ETHERTYPE_IPV4 and ipv4.has_header(packet)
        is_vxlan = is_ipv4 and vxlan_source_port(packet, src_ip, dst_ip, vxlan_port) != 0
        source, target = self._sockets[sender], self._sockets[receiver]
        for_vxlan, for_others = lane_ports(neighbor.lane, (target.vxlan_port, target.carrier_port))
        port = for_vxlan if is_vxlan else for_others
        return HostDatagram(sender, source.host, receiver, target.host, port, is_vxlan)


def _other_ip(frame: bytes, outbound: bool) -> int | None:
    packet = frame[ethernet.HEADER_LEN :]
    if ethernet.ethertype(frame) not in ethernet.IP_ETHERTYPES or not ip.has_header(packet):
        return None
    return ip.destination(packet) if outbound else ip.source(packet)


def _other_mac(frame: bytes, outbound: bool) -> bytes:
    """Return the destination of a sent frame, or the source of a received one."""
    return frame[:6] if outbound else frame[6:12]
