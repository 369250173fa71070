"""The link between an emulated network namespace and its host network namespace.

Both have the same addresses.  Packets of real programs enter the emulated namespace as if a local
socket had sent them; received packets without an emulated socket go to the real programs.  Routes,
rules, captures and faults therefore apply to them as to all others.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux.core.blackholes import Blackholes
from podwire.emulator.host.linux.core.frames import (
    MAX_FRAME,
    ethernet_header,
    read_frame,
    write_frame,
)
from podwire.emulator.host.linux.core.program_calls import DNS_PORT, ProgramCalls
from podwire.emulator.net.addr import IP_MAX, LOOPBACK6, is_multicast, needs_scope
from podwire.emulator.net.stack.hooks import LocalDelivery
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.netfilter.conntrack.connection import tuple_of
from podwire.emulator.net.stack.packet import Drop, DropReason, Packet
from podwire.emulator.net.stack.sock.blackhole import SILENT_RESET
from podwire.emulator.net.stack.sock.call_log import CallLog
from podwire.emulator.net.topology import NIC
from podwire.emulator.net.wire import icmpv4, ip, tcp, udp
from podwire.emulator.net.wire.ipv4 import FRAGMENT_MASK

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterable

    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.blackhole import Blackhole
    from podwire.emulator.net.stack.sock.connections import Key

# What is read in one turn of the event loop, so that a fast program does not stop the node's other
# work: as many frames as a batch of the underlay, or four super-segments.
MAX_FRAMES_PER_TURN: Final = 64
MAX_BYTES_PER_TURN: Final = 256 * 1024
# How often the host's kernel is asked which blackholed sockets still exist.  Reading its tables
# takes milliseconds, and a stale entry does no harm, because a SYN ends it.
BLACKHOLE_SWEEP_S: Final = 10.0
_OSPF: Final = 89


class HostLink(LocalDelivery):
    """Drives ``descriptor``, that of a TAP device or packet socket with virtio's headers."""

    def __init__(
        self,
        descriptor: int,
        ns: NetNs,
        mac: bytes,
        loop: asyncio.AbstractEventLoop,
        on_closed: Callable[[], None],
        has_ipv6: bool = False,
        has_server: Callable[[int, str], bool] = lambda port, protocol: False,
        tcp_sockets: Callable[[], Iterable[Key]] = tuple,
    ) -> None:
        """Connect the link; ``on_closed`` is called when the link or the namespace is gone.

        ``has_ipv6`` means that the real side gets the namespace's IPv6 addresses.  ``has_server``
        returns whether a real program listens on a port, and ``tcp_sockets`` their sockets.
        """
        self._has_server = has_server
        self._tcp_sockets = tcp_sockets
        self._has_ipv6 = has_ipv6
        self._descriptor = descriptor
        self._ns = ns
        self._loop = loop
        self._ethernet = ethernet_header(mac)
        self._on_closed = on_closed
        # By connection: gets a segment's sequence and ACK numbers, and returns its replacement.
        self.intercepted: dict[tuple[int, int, int, int], Callable[[int, int], bytes]] = {}
        # None while there are none, which is cheap to check for each packet.
        self._blackholes: Blackholes | None = None
        self._sweep: asyncio.TimerHandle | None = None
        ns.sockets.real_calls = ns.sockets.real_calls or CallLog(ns.kernel.clock)
        self._calls = ProgramCalls(ns.sockets.real_calls)
        os.set_blocking(descriptor, False)
        ns.delivery, ns.raw_receiver = self, self._deliver_raw
        loop.add_reader(descriptor, self._read, descriptor, NIC)

    def unplug(self) -> None:
        """Disconnect the link; the emulated sockets keep working."""
        if self._descriptor < 0:
            return
        self._loop.remove_reader(self._descriptor)
        os.close(self._descriptor)
        self._descriptor = -1
        if self._sweep is not None:
            self._sweep.cancel()
        self._ns.delivery, self._ns.raw_receiver = self._ns.sockets, None
        self._on_closed()

    def close(self) -> None:
        """Disconnect the link and close the emulated sockets, when their namespace is deleted."""
        self.unplug()
        self._ns.sockets.close()

    # -- silent resets -----------------------------------------------------------------------------

    def blackhole(self, key: Key, blackhole: Blackhole) -> None:
        """Drop the segments of a real program's socket for as long as it exists."""
        if self._blackholes is None:
            self._blackholes = Blackholes()
            self._sweep = self._loop.call_later(BLACKHOLE_SWEEP_S, self._sweep_blackholes)
        self._blackholes.add(key, blackhole)

    def is_blackholed(self, key: Key) -> bool:
        """Return whether the segments of a real program's socket are dropped."""
        return self._blackholes is not None and key in self._blackholes.sockets

    def _sweep_blackholes(self) -> None:
        assert self._blackholes is not None
        self._blackholes.keep_only(self._tcp_sockets())
        if self._blackholes.sockets:
            self._sweep = self._loop.call_later(BLACKHOLE_SWEEP_S, self._sweep_blackholes)
        else:
            self._blackholes = self._sweep = None

    # -- to the real programs ----------------------------------------------------------------------

    def deliver(self, packet: Packet) -> Drop | None:
        """Give a packet to the emulated socket that wants it, else to the real side."""
        # The check is too slow for the steady traffic of a node's daemons.
        if self._ns.sockets.yielding_ports and self._ns is not self._ns.kernel.root:
            self._reclaim_port(packet)
        if self._ns.sockets.wants(packet) or not self._may_pass(packet):
            return self._ns.sockets.deliver(packet)
        if self._blackholes is not None and self._blackholes.drops_input(packet):
            return SILENT_RESET
        if packet.dport in self._calls.awaited:
            self._calls.received(packet)
        return self._pass_on(packet)

    def _deliver_raw(self, packet: Packet) -> Drop | None:
        if self._may_pass(packet):
            return self._pass_on(packet)
        return Drop(DropReason.NOT_FOR_US, "real programs do not have this IPv6 address")

    def _reclaim_port(self, packet: Packet) -> None:
        """Make an emulated server yield a packet's port if a real program has bound it."""
        is_tcp = packet.proto == tcp.PROTO
        port = (packet.dport, "tcp" if is_tcp else "udp")
        if port not in self._ns.sockets.yielding_ports:
            return
        may_be_first = not is_tcp or tcp.flags_of(packet.data, packet.header_len) & tcp.SYN
        if may_be_first and self._has_server(*port):
            self._ns.sockets.reclaim(*port)

    def icmp_echo_reply(self, packet: Packet) -> None:
        """Deliver an echo reply to both sides: only each side knows its own identifiers."""
        self._ns.sockets.icmp_echo_reply(packet)
        if self._may_pass(packet):
            self._pass_on(packet)

    def icmp_error(self, packet: Packet) -> None:
        """Deliver an ICMP error to both sides: only each side knows what it has sent."""
        self._ns.sockets.icmp_error(packet)
        if self._may_pass(packet):
            self._pass_on(packet)

    def inject(self, data: bytes) -> None:
        """Give the real programs a packet that has not crossed the emulated network."""
        self._write(data)

    def _may_pass(self, packet: Packet) -> bool:
        """Return whether the real side can have a packet's destination; it has a separate ::1."""
        return packet.dst <= IP_MAX or (self._has_ipv6 and packet.dst != LOOPBACK6)

    def _pass_on(self, packet: Packet) -> Drop | None:
        return self._write(packet.data, packet.gso_size)

    def _write(self, data: bytes, gso_size: int = 0) -> Drop | None:
        try:
            os.writev(self._descriptor, write_frame(data, gso_size, self._ethernet))
        except OSError as error:
            return Drop(DropReason.QUEUE_FULL, f"the real namespace: {error.strerror}")
        return None

    # -- from the real programs --------------------------------------------------------------------

    def _read(self, descriptor: int, device: str) -> None:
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
                self._send(data, gso_size, device)
            budget -= len(frame)
            if budget <= 0 or self._descriptor < 0:
                break
        self._ns.kernel.wake()

    def _send(self, data: bytes, gso_size: int, device: str) -> None:
        start, frag, ttl, protocol, source, destination = ip.fields(data)
        if destination > IP_MAX and not (self._has_ipv6 and self._ns.v6 is not None):
            return
        if frag & FRAGMENT_MASK:
            # Like connection tracking, the packet path wants whole packets from programs.
            complete = self._ns.layer(destination).ip.defragment(Packet(data))
            if complete is None:
                return
            data = complete.data
        elif protocol == tcp.PROTO and len(data) >= start + tcp.HEADER_LEN:
            if tcp.flags_of(data, start) & (tcp.SYN | tcp.ACK) == tcp.SYN:
                self._calls.sent(Packet(data))
        elif protocol == udp.PROTO and udp.destination_port(data, start) == DNS_PORT:
            self._calls.sent(Packet(data))
        if self.intercepted and (replacement := self._intercept(data)) is not None:
            data, gso_size = replacement, 0
        if self._blackholes is not None and self._blackholes.drops_output(Packet(data)):
            self._ns.count_drop(SILENT_RESET, Packet(data))
            return
        is_group = destination == IP_MAX or (destination < IP_MAX and is_multicast(destination))
        # Routing daemons choose the interface of these packets, whatever the routes are.
        if is_group or (protocol == _OSPF and ttl == 1):
            self._send_on_link(Packet(data), device)
            return
        oif = device if destination > IP_MAX and needs_scope(destination) else ""
        drop = self._ns.output(data, gso_size=gso_size, oif=oif)
        if drop is not None and drop.icmp is not None:
            # An emulated socket would get an errno.  The host's kernel derives it from ICMP.
            family = family_of(source)
            quoted = data[: family.max_error_length - family.header_len - icmpv4.HEADER_LEN]
            message = icmpv4.error(*family.icmp_errors[drop.icmp], quoted, mtu=drop.mtu)
            self._write(ip.build_icmp(source, source, message))

    def _send_on_link(self, packet: Packet, device: str) -> None:
        ns = self._ns
        if device in ns.devices:
            ns.kernel.enter()
            try:
                ns.layer(packet.dst).ip.output_on_link(ns.devices[device], packet)
            finally:
                ns.kernel.leave()

    def _intercept(self, data: bytes) -> bytes | None:
        packet = Packet(data)
        found, at = tuple_of(packet), packet.header_len
        if found is None or found.proto != tcp.PROTO:
            return None
        replace = self.intercepted.get((found.src, found.sport, found.dst, found.dport))
        if replace is None or tcp.flags_of(data, at) & (tcp.SYN | tcp.RST | tcp.ACK) != tcp.ACK:
            return None
        return replace(tcp.seq_of(data, at), tcp.ack_of(data, at))
