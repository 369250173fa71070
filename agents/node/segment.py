"""The part of the emulated physical network that runs inside a node's process.

``Segment`` sits between ``eth0`` and the link transport.  It delivers traffic for the boundary
stack directly, and leaves traffic for remote machines to the transport.  It also routes packets to
machines of other subnets, in place of the gateway.  A server can share the address of a remote
machine; the boundary stack then receives only that server's TCP port and its ICMP errors.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import IP_MAX
from podwire.emulator.net.stack.devices.underlay import Egress, GsoPacket, vxlan_source_port
from podwire.emulator.net.stack.packet import TCP, Packet
from podwire.emulator.net.stack.trace_headers import is_error
from podwire.emulator.net.wire import ip as ip_packet
from podwire.emulator.net.wire import ipv4, ipv6, marked_frame, udp
from podwire.emulator.net.wire.ethernet import IP_ETHERTYPES, Frame, is_group

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.underlay import Underlay


class Segment:
    """Connects ``eth0`` with the boundary stack's NIC; it is the link transport's device."""

    def __init__(self, eth0: Underlay, boundary: Underlay) -> None:
        self._eth0 = eth0
        self._boundary = boundary
        self._local: set[int] = set()
        # The TCP ports of servers, by the address of the remote machine.
        self._shared: dict[int, set[int]] = {}
        self._remote: set[int] = set()
        self.receive_vxlan = eth0.receive_vxlan
        self.receive_carrier = eth0.receive_carrier
        self.receive_gso = eth0.receive_gso
        self.takes_gso: Callable[[int], bool] = eth0.takes_gso
        eth0.takes_gso = lambda ip: ip in self._local or self.takes_gso(ip)
        self.send_now: Callable[[Egress | GsoPacket], bool] = eth0.send_now
        eth0.send_now = lambda item: self._is_remote(item) and self.send_now(item)
        eth0.gateway_mac = boundary.mac
        boundary.table.all_send_frames = True
        boundary.takes_gso = lambda ip: True
        boundary.peer_set(eth0.machine_ip, eth0.mac)

    def add_local(self, ip: int) -> None:
        """Add an address of the boundary stack; IPv6 addresses follow an IPv4 one."""
        self._local.add(ip)
        self._connect(ip, self._boundary.mac)

    def add_server(self, ip: int, port: int, mac: bytes) -> None:
        """Send one TCP port of the remote machine with ``ip`` and ``mac`` to the boundary stack."""
        self._shared.setdefault(ip, set()).add(port)
        self._eth0.table.servers.add(ip)
        self._connect(ip, mac)

    def _connect(self, ip: int, mac: bytes) -> None:
        if ip <= IP_MAX:
            self._eth0.peer_set(ip, mac)
        elif (peer := self._eth0.table.owner_of(mac)) is not None:
            self._eth0.table.add_ipv6(ip, peer)

    def peer_set(self, ip: int, mac: bytes) -> None:
        """Add a remote machine."""
        self._remote.add(ip)
        self._eth0.peer_set(ip, mac)

    def peer_del(self, ip: int) -> None:
        """Remove a remote machine."""
        self._remote.discard(ip)
        if ip not in self._shared:
            self._eth0.peer_del(ip)

    @property
    def egress(self) -> list[Egress | GsoPacket]:
        """What ``eth0`` sends to remote machines; the rest is delivered here."""
        pending = self._eth0.egress
        if pending and not all(map(self._is_remote, pending)):
            pending[:] = [item for item in map(self._switch, pending) if item is not None]
        return pending

    def deliver_from_boundary(self) -> None:
        """Deliver all traffic of the boundary stack to ``eth0``, its only peer."""
        for item in self._boundary.take_egress():
            _deliver(item, self._eth0)

    def _is_remote(self, item: Egress | GsoPacket) -> bool:
        """Report whether an item can leave without ``_switch``."""
        peer = item.dst_ip
        return peer not in self._local and (item.kind == "vxlan" or peer not in self._shared)

    def _is_for_boundary(self, item: Egress | GsoPacket) -> bool:
        """Report whether an item is a bare packet to an address of the boundary stack."""
        packet = item.payload
        return (
            item.dst_ip in self._local
            and item.kind == "carrier"
            and ip_packet.has_header(packet)
            and ip_packet.destination(packet) in self._local
        )

    def _switch(self, item: Egress | GsoPacket) -> Egress | GsoPacket | None:
        """Deliver an item locally and return None, or return what the transport must send."""
        item, is_local = self.forward(item)
        if not is_local:
            return item
        _deliver(item, self._boundary)
        return None

    def forward(self, item: Egress | GsoPacket) -> tuple[Egress | GsoPacket, bool]:
        """Return what becomes of an item from ``eth0``, and whether the boundary stack gets it."""
        if self._is_for_boundary(item):
            return item, True
        if self._is_remote(item):
            return item, False
        frame = _frame_of(item)
        packet = item if frame is None else self._unicast_packet(item.dst_ip, frame)
        if packet is not None and self._is_for_server(packet):
            return packet, True
        if item.dst_ip not in self._local:
            return item, False
        # The gateway and the servers share one NIC, so the item may be for any of them.
        routed = None if packet is None else self._route(packet)
        return (item, True) if routed is None else (routed, False)

    def _unicast_packet(self, peer: int, frame: Frame) -> Egress | None:
        """Return the IP packet of a frame that is addressed to the NIC of ``peer``."""
        if frame.ethertype not in IP_ETHERTYPES or is_group(frame.dst):
            return None
        if peer in self._local and frame.dst != self._boundary.mac:
            return None
        return Egress(peer, "carrier", frame.payload, 0)

    def _is_for_server(self, item: Egress | GsoPacket) -> bool:
        packet = item.payload
        if not self._shared or item.kind != "carrier" or not ip_packet.has_header(packet):
            return False
        parsed = Packet(packet)
        ports = self._shared.get(parsed.dst, ())
        # Path MTU discovery needs the errors about the server's segments.
        if is_error(parsed) and (quoted := parsed.quoted()) is not None:
            return quoted.proto == TCP and quoted.sport in ports
        return parsed.proto == TCP and parsed.dport in ports

    def _route(self, item: Egress | GsoPacket) -> Egress | None:
        """Forward packets to a remote machine; return None if the boundary stack must take them."""
        if item.kind != "carrier" or not ip_packet.has_header(item.payload):
            return None
        # A batch belongs to one flow, so checking its first packet is enough.
        dst = ip_packet.destination(item.payload)
        table = self._eth0.table
        claimant = None if dst in self._local else table.claimant_of(dst)
        peer = table.machine_at(dst)
        if peer not in self._remote and claimant is not None:
            peer = claimant
        if peer not in self._remote or ip_packet.ttl_of(item.payload) <= 1:
            return None
        batch = item.segmented() if isinstance(item, GsoPacket) else item
        payload, size = batch.payload, batch.segment_size or len(batch.payload)
        decrement = ipv6.decrement_ttl if dst > IP_MAX else ipv4.decrement_ttl
        packets = [decrement(payload[at : at + size]) for at in range(0, len(payload), size)]
        eth0 = self._eth0
        src_port = vxlan_source_port(packets[0], eth0.machine_ip, peer, eth0.vxlan_port)
        if not src_port:
            return Egress(peer, "carrier", b"".join(packets), batch.segment_size)
        start = ipv4.header_length(packets[0]) + udp.HEADER_LEN
        datagrams = b"".join([packet[start:] for packet in packets])
        return Egress(peer, "vxlan", datagrams, size - start if batch.segment_size else 0, src_port)


def _frame_of(item: Egress | GsoPacket) -> Frame | None:
    if not item.payload.startswith(marked_frame.MARK):
        return None
    size = item.segment_size if isinstance(item, Egress) else 0  # a link may duplicate it
    try:
        return marked_frame.parse(item.payload[: size or None])[1]
    except WireError:
        return Frame(b"", b"", 0, b"")  # corrupted on an impaired link: its receiver counts it


def _deliver(item: Egress | GsoPacket, device: Underlay) -> None:
    if isinstance(item, GsoPacket):
        device.receive_gso(0, item)
    else:
        device.receive_carrier(item.payload, item.segment_size)
