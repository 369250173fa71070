"""The link between an emulated network namespace and its host network namespace.

Both have the same addresses.  Packets of real programs enter the emulated namespace as if a local
socket had sent them; received packets without an emulated socket go to the real programs.  Routes,
rules, captures and faults therefore apply to them as to all others.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux.core.frames import (
    MAX_FRAME,
    ethernet_header,
    read_frame,
    write_frame,
)
from podwire.emulator.net.stack.hooks import LocalDelivery
from podwire.emulator.net.stack.ip.family import IPV4
from podwire.emulator.net.stack.netfilter.conntrack.connection import tuple_of
from podwire.emulator.net.stack.packet import ICMP, Drop, DropReason, Packet
from podwire.emulator.net.wire import icmpv4, ipv4, tcp

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from podwire.emulator.net.stack.netns import NetNs

# What is read in one turn of the event loop, so that a fast program does not stop the node's other
# work: as many frames as a batch of the underlay, or four super-segments.
MAX_FRAMES_PER_TURN: Final = 64
MAX_BYTES_PER_TURN: Final = 256 * 1024
# An ICMP error quotes what fits into 576 bytes (RFC 1812 section 4.3.2.3).
QUOTED: Final = 576 - ipv4.HEADER_LEN - icmpv4.HEADER_LEN


class HostLink(LocalDelivery):
    """Drives ``descriptor``, that of a TAP device or packet socket with virtio's headers."""

    def __init__(
        self,
        descriptor: int,
        ns: NetNs,
        mac: bytes,
        loop: asyncio.AbstractEventLoop,
        on_closed: Callable[[], None],
    ) -> None:
        """Connect the link; ``on_closed`` is called when the link or the namespace is gone."""
        self._descriptor = descriptor
        self._ns = ns
        self._loop = loop
        self._ethernet = ethernet_header(mac)
        self._on_closed = on_closed
        # Frames the real kernel did not take.
        self.lost = 0
        # By connection: gets a segment's sequence and ACK numbers, and returns its replacement.
        self.intercepted: dict[tuple[int, int, int, int], Callable[[int, int], bytes]] = {}
        os.set_blocking(descriptor, False)
        ns.delivery = self
        loop.add_reader(descriptor, self._read, descriptor)

    def unplug(self) -> None:
        """Disconnect the link; the emulated sockets keep working."""
        if self._descriptor < 0:
            return
        self._loop.remove_reader(self._descriptor)
        os.close(self._descriptor)
        self._descriptor = -1
        self._ns.delivery = self._ns.sockets
        self._on_closed()

    def close(self) -> None:
        """The emulated namespace is being deleted."""
        self.unplug()
        self._ns.sockets.close()

    # -- to the real programs ----------------------------------------------------------------------

    def deliver(self, packet: Packet) -> Drop | None:
        """Give a packet to the emulated socket that wants it, else to the real side."""
        if self._ns.sockets.wants(packet):
            return self._ns.sockets.deliver(packet)
        return self._pass_on(packet)

    def icmp_echo_reply(self, packet: Packet) -> None:
        """Both sides get it: each knows its own identifiers."""
        self._ns.sockets.icmp_echo_reply(packet)
        self._pass_on(packet)

    def icmp_error(self, packet: Packet) -> None:
        """Both sides get it: each knows what it has sent."""
        self._ns.sockets.icmp_error(packet)
        self._pass_on(packet)

    def inject(self, data: bytes) -> None:
        """Give the real programs a packet that has not crossed the emulated network."""
        self._write(data)

    def _pass_on(self, packet: Packet) -> Drop | None:
        return self._write(packet.data, packet.gso_size)

    def _write(self, data: bytes, gso_size: int = 0) -> Drop | None:
        try:
            os.writev(self._descriptor, write_frame(data, gso_size, self._ethernet))
        except OSError as error:
            self.lost += 1
            return Drop(DropReason.QUEUE_FULL, f"the real namespace: {error.strerror}")
        return None

    # -- from the real programs --------------------------------------------------------------------

    def _read(self, descriptor: int) -> None:
        budget = MAX_BYTES_PER_TURN
        for _ in range(MAX_FRAMES_PER_TURN):
            try:
                frame = os.read(descriptor, MAX_FRAME)
            except BlockingIOError:
                break
            except OSError:  # the device is gone
                self.unplug()
                break
            for data, gso_size in read_frame(frame):
                self._send(data, gso_size)
            budget -= len(frame)
            if budget <= 0 or self._descriptor < 0:
                break
        self._ns.kernel.wake()

    def _send(self, data: bytes, gso_size: int) -> None:
        if ipv4.is_fragment(data):
            # Like connection tracking, the packet path wants whole packets from programs.
            complete = self._ns.ip.defragment(Packet(data))
            if complete is None:
                return
            data = complete.data
        if self.intercepted and (replacement := self._intercept(data)) is not None:
            data, gso_size = replacement, 0
        drop = self._ns.output(data, gso_size=gso_size)
        if drop is not None and drop.icmp is not None:
            # An emulated socket gets an errno; of ICMP the real kernel makes the same.
            source = ipv4.source(data)
            message = icmpv4.error(*IPV4.icmp_errors[drop.icmp], data[:QUOTED], mtu=drop.mtu).emit()
            self._write(ipv4.build(source, source, ICMP, message))

    def _intercept(self, data: bytes) -> bytes | None:
        packet = Packet(data)
        found, at = tuple_of(packet), ipv4.header_length(data)
        if found is None or found.proto != tcp.PROTO:
            return None
        replace = self.intercepted.get((found.src, found.sport, found.dst, found.dport))
        if replace is None or tcp.flags_of(data, at) & (tcp.SYN | tcp.RST | tcp.ACK) != tcp.ACK:
            return None
        return replace(tcp.seq_of(data, at), tcp.ack_of(data, at))
