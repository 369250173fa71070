"""The part of the emulated physical network that is inside a node's process.

``eth0`` is connected to a switch.  Behind its other ports are the remote nodes, reached through
real sockets, and the ``outside`` kernel in the same process.  ``Segment`` is that switch: it
delivers packets for ``outside`` directly and leaves the others to the underlay driver's sockets.
For nodes of other subnets it also forwards packets like the gateway, through the same sockets.
A remote node can have an address in common with ``outside``, which then takes only some TCP ports.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.devices.underlay import Egress, GsoPacket
from podwire.emulator.net.stack.packet import TCP, UDP
from podwire.emulator.net.wire import ipv4

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.underlay import Underlay

_UDP_HEADER: Final = 8


class Segment:
    """Connects ``eth0`` with ``outside``; the underlay driver uses it in place of ``eth0``."""

    def __init__(self, eth0: Underlay, outside: Underlay) -> None:
        self._eth0 = eth0
        self._outside = outside
        self._local: set[int] = set()
        self._shared: set[tuple[int, int]] = set()
        self._remote: set[int] = set()
        self.receive_vxlan = eth0.receive_vxlan
        self.receive_carrier = eth0.receive_carrier
        self.receive_gso = eth0.receive_gso
        self.takes_gso: Callable[[int], bool] = eth0.takes_gso
        eth0.takes_gso = lambda ip: ip in self._local or self.takes_gso(ip)
        self.send_now: Callable[[Egress | GsoPacket], bool] = eth0.send_now
        eth0.send_now = lambda item: self._leaves(item) and self.send_now(item)
        outside.takes_gso = lambda ip: True

    def add_local(self, ip: int, mac: bytes) -> None:
        """Add an address of ``outside``, so that ``eth0`` can resolve it by ARP."""
        self._local.add(ip)
        self._eth0.peer_set(ip, mac)

    def add_server(self, ip: int, port: int, mac: bytes) -> None:
        """Let ``outside`` answer at one TCP port of a remote node, whose MAC address is ``mac``."""
        self._shared.add((ip, port))
        self._eth0.peer_set(ip, mac)

    def peer_set(self, ip: int, mac: bytes) -> None:
        """Add a remote node."""
        self._remote.add(ip)
        self._eth0.peer_set(ip, mac)

    def peer_del(self, ip: int) -> None:
        """Remove a remote node."""
        self._remote.discard(ip)
        if all(ip != shared for shared, _ in self._shared):
            self._eth0.peer_del(ip)

    @property
    def egress(self) -> list[Egress | GsoPacket]:
        """Packets from ``eth0`` for remote nodes; those for ``outside`` are delivered here."""
        pending = self._eth0.egress
        if self._shared and pending:
            leaving = []
            for item in pending:
                if self._is_for_server(item):
                    _deliver(item, self._outside)
                else:
                    leaving.append(item)
            pending[:] = leaving
        if self._local and any(item.dst_ip in self._local for item in pending):
            leaving = []
            for item in pending:
                if item.dst_ip in self._local:
                    # The gateway and the relays have one MAC, so the packet may be for any of them.
                    forwarded = self._forwarded_by_gateway(item)
                    if forwarded is None:
                        _deliver(item, self._outside)
                        continue
                    item = forwarded
                leaving.append(item)
            pending[:] = leaving
        return pending

    def _leaves(self, item: Egress | GsoPacket) -> bool:
        return item.dst_ip not in self._local and not (self._shared and self._is_for_server(item))

    def _is_for_server(self, item: Egress | GsoPacket) -> bool:
        """True for TCP to a port that ``outside`` has at a remote node's address."""
        packet = item.payload
        start = (packet[0] & 15) * 4 if packet else 0
        if item.kind != "carrier" or len(packet) < start + 4 or packet[9] != TCP:
            return False
        if (packet[6] & 0x1F) or packet[7]:  # a later fragment has no ports
            return False
        ip = int.from_bytes(packet[16:20], "big")
        return (ip, int.from_bytes(packet[start + 2 : start + 4], "big")) in self._shared

    def _forwarded_by_gateway(self, item: Egress | GsoPacket) -> Egress | None:
        """Forward packets for a node of another subnet, like the gateway.

        Return None if they are not for such a node, or if ``outside`` must handle them.
        """
        if item.kind != "carrier" or len(item.payload) < ipv4.HEADER_LEN:
            return None
        peer = int.from_bytes(item.payload[16:20], "big")
        # A batch belongs to one flow, so that checking its first packet is enough.
        if peer not in self._remote or item.payload[8] <= 1:
            return None
        batch = item.segmented() if isinstance(item, GsoPacket) else item
        return forward(batch, peer, self._eth0.vxlan_port)

    def deliver_from_outside(self) -> None:
        """Deliver all packets from ``outside`` to ``eth0``, its only neighbour."""
        pending = list(self._outside.egress)
        self._outside.egress.clear()
        for item in pending:
            _deliver(item, self._eth0)


def _deliver(item: Egress | GsoPacket, device: Underlay) -> None:
    if isinstance(item, GsoPacket):
        device.receive_gso(0, item)
    else:
        device.receive_carrier(item.payload, item.segment_size)


def forward(item: Egress, peer: int, vxlan_port: int) -> Egress:
    """Return a batch of IP packets, forwarded by one hop to the node ``peer``.

    VXLAN datagrams go to the VXLAN port, where the peer expects them.
    """
    size = item.segment_size or len(item.payload)
    pieces = [
        ipv4.decrement_ttl(item.payload[at : at + size]) for at in range(0, len(item.payload), size)
    ]
    head = pieces[0]
    start = (head[0] & 15) * 4
    fragment = head[6] & 0x3F or head[7]
    if head[9] == UDP and not fragment and len(head) >= start + _UDP_HEADER:
        src_port, dst_port = (int.from_bytes(head[at : at + 2], "big") for at in (start, start + 2))
        if dst_port == vxlan_port:
            cut = start + _UDP_HEADER
            length = item.segment_size - cut if item.segment_size else 0
            return Egress(
                peer, "vxlan", b"".join([piece[cut:] for piece in pieces]), length, src_port
            )
    return Egress(peer, "carrier", b"".join(pieces), item.segment_size)
