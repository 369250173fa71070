"""The link transport of node processes: real UDP sockets.

``UnderlayDriver`` runs a kernel (``kernel_driver.py``), sends VXLAN datagrams to the peers' VXLAN
port, and sends all other traffic to their raw IP tunnel port.  The package ``net.udp`` describes
the states and invariants.

A local peer is a node of the same program on the same host.  It receives a TCP GSO packet
unsegmented and without a checksum, as one datagram behind ``GSO_HEADER`` on the port of the flow's
other packets.  While a program on the host captures the loopback device, every packet is segmented.
"""

from __future__ import annotations

import asyncio
import errno
import functools
import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.link import (
    CARRIER_PORT,
    SOURCE_PORTS,
    VXLAN_PORT,
    LinkCounters,
    PeerTable,
)
from podwire.emulator.net.stack.devices.underlay import GsoPacket
from podwire.emulator.net.udp.held_ports import HeldPorts
from podwire.emulator.net.udp.sniffers import Sniffers
from podwire.emulator.net.udp.underlay_socket import UnderlaySocket

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.sockets.peer_uid import PeerUidCheck, Senders
    from podwire.emulator.net.aio.kernel_driver import TimedKernel
    from podwire.emulator.net.link import Address, LinkDevice
    from podwire.emulator.net.stack.devices.underlay import Egress
    from podwire.emulator.net.udp.underlay_socket import Batch

# Times to look for free consecutive source ports; each loopback address has its own 28,000.
SOURCE_PORT_TRIES: Final = 100
# What is received from one socket in one iteration of the loop.  The limit in bytes matters more:
# ACKs are sent once an iteration, and a sender whose whole window (512 KiB) is received in one
# iteration cannot send concurrently.
MAX_RECEIVES_PER_TURN: Final = 64
MAX_BYTES_PER_TURN: Final = 128 * 1024
# After this many idle seconds a packet leaves immediately; the following ones leave together, at
# the end of the loop's iteration.
IDLE_S: Final = 0.001
# GSO_MARK, with which neither VXLAN nor IPv4 begins, and the segment size.
GSO_HEADER: Final = struct.Struct("!4sH")
GSO_MARK: Final = b"\x07PWS"


class UnderlayDriver(PeerTable):
    """A ``LinkTransport`` with UDP sockets on ``host``."""

    def __init__(
        self,
        kernel: TimedKernel,
        device: LinkDevice,
        host: str,
        *,
        vxlan_port: int = VXLAN_PORT,
        carrier_port: int = CARRIER_PORT,
        loop: asyncio.AbstractEventLoop | None = None,
        offload: bool = True,
        shared_host: bool = False,
        on_unknown_source: Callable[[Address, bytes], None] | None = None,
        guard: PeerUidCheck | None = None,
        is_node: Callable[[str], bool] = lambda host: False,
        is_local_peer: Callable[[str], bool] | None = None,
        shares_ports: bool = False,
    ) -> None:
        """``host`` is the node's underlay address; port 0 takes a free one.

        See ``PeerTable`` for ``on_unknown_source`` and ``shared_host``, with which VXLAN is sent
        from the port that receives it.  ``offload`` False disables UDP_SEGMENT and UDP_GRO.
        ``guard`` drops datagrams of other users on the host; see its ``senders`` for ``is_node``.
        ``is_local_peer`` reports whether an underlay host is a node that runs this same program.
        With ``shares_ports``, this user may also bind the two ports at the wildcard address.
        """
        super().__init__(device, shared_host, on_unknown_source)
        self._is_local_peer = is_local_peer
        # The cached results of ``is_local_peer``, by the peer's emulated address.
        self._local_peers: dict[int, bool] = {}
        self._host = host
        self._ports = (vxlan_port, carrier_port)
        self._loop = loop or asyncio.get_running_loop()
        self._offload = offload
        self._shares_ports = shares_ports
        self._sniffers = Sniffers(self._loop.time)
        self._driver = KernelDriver(kernel, loop=self._loop, drain=self._send_egress)
        self._guard = guard
        self._is_node = is_node
        self._vxlan_senders: Senders | None = None
        self._raw_ip_senders: Senders | None = None
        # Keeps other users away from the ports of ``sources``, if that is possible.
        self._held: HeldPorts | None = None
        self._held_ports = range(0)
        self._vxlan: UnderlaySocket | None = None
        self._raw_ip: UnderlaySocket | None = None
        self._sources: list[UnderlaySocket] = []
        self._by_port: dict[int, UnderlaySocket] = {}
        self._sockets: list[UnderlaySocket] = []
        self._idle_at = 0.0  # from this time on, ``_send_now`` sends without batching
        # To observe the datagrams, replace this factory before ``start``.
        self.create_socket: Callable[..., UnderlaySocket] = UnderlaySocket

    async def start(self) -> None:
        """Bind the sockets and start running the kernel; OSError if a port is taken."""
        try:
            self._vxlan = self._open(self._ports[0], is_held=self._shares_ports)
            self._raw_ip = self._open(self._ports[1], is_held=self._shares_ports)
            self._sources = [self._vxlan] if self._shared else self._open_sources()
        except OSError:
            await self.close()
            raise
        if self._guard is not None:
            watch = functools.partial(self._guard.senders, self._host, is_node=self._is_node)
            self._vxlan_senders = watch(port=self.vxlan_port, what="the VXLAN port")
            self._raw_ip_senders = watch(port=self.carrier_port, what="the raw IP tunnel port")
        self._by_port = {sock.address[1]: sock for sock in self._sources}
        self._loop.add_reader(self._vxlan.fileno(), self._read_vxlan, self._vxlan)
        self._loop.add_reader(self._raw_ip.fileno(), self._read_raw_ip, self._raw_ip)
        self._device.send_now = self._send_now
        if self._is_local_peer is not None and self._offload:
            self._device.takes_gso = self._takes_gso
        self._driver.start()

    def _open(self, port: int, *, is_held: bool = False) -> UnderlaySocket:
        sock = self.create_socket((self._host, port), offload=self._offload, shares_port=is_held)
        self._sockets.append(sock)
        return sock

    def _open_sources(self) -> list[UnderlaySocket]:
        """Bind consecutive ports, because a vxlan device has a range of them (``srcport``)."""
        self._held = HeldPorts.hold(self._host, SOURCE_PORTS)
        if self._held is not None:
            self._held_ports = self._held.ports
            return [self._open(port, is_held=True) for port in self._held.ports]
        for _ in range(SOURCE_PORT_TRIES):
            opened = len(self._sockets)
            first = self._open(0).address[1]
            try:
                for step in range(1, SOURCE_PORTS):
                    self._open(first + step)
            except OSError, OverflowError:
                for sock in self._sockets[opened:]:
                    sock.close()
                del self._sockets[opened:]
                continue
            return self._sockets[opened:]
        raise OSError(
            errno.EADDRINUSE,
            f"no {SOURCE_PORTS} consecutive free UDP source ports for VXLAN on {self._host}",
        )

    async def close(self) -> None:
        """Stop the kernel's timers and close the sockets."""
        self._driver.stop()
        for sock in self._sockets:
            self._loop.remove_reader(sock.fileno())
            self._loop.remove_writer(sock.fileno())
            sock.close()
        if self._held is not None:
            self._held.close()
            self._held = None
        self._sockets.clear()
        self._by_port.clear()
        self._sources.clear()
        self._vxlan = self._raw_ip = None

    # -- ports and counters ---------------------------------------------------------------------

    @property
    def vxlan_port(self) -> int:
        """The port that receives VXLAN."""
        assert self._vxlan is not None, "start() first"
        return self._vxlan.address[1]

    @property
    def carrier_port(self) -> int:
        """The raw IP tunnel port."""
        assert self._raw_ip is not None, "start() first"
        return self._raw_ip.address[1]

    @property
    def source_ports(self) -> tuple[int, int]:
        """First and last of the ports that VXLAN is sent from: a vxlan device's ``srcport``."""
        return min(self._by_port), max(self._by_port)

    @property
    def offload(self) -> tuple[bool, bool]:
        """Whether this kernel has UDP_SEGMENT and UDP_GRO."""
        assert self._vxlan is not None, "start() first"
        return self._vxlan.gso, self._vxlan.gro

    def counters(self) -> LinkCounters:
        """Return the datagram counts, summed over all sockets."""
        return LinkCounters(
            sum(sock.sent_datagrams for sock in self._sockets),
            sum(sock.received_datagrams for sock in self._sockets),
            sum(sock.send_drops for sock in self._sockets),
            self._unknown_sent,
            self._unknown_received,
            next((sock.last_error for sock in self._sockets if sock.last_error), ""),
            sum(
                senders.refused
                for senders in (self._vxlan_senders, self._raw_ip_senders)
                if senders is not None
            ),
        )

    def wake(self) -> None:
        """Have the kernel run soon (after a change from outside)."""
        self._driver.wake()

    def flush(self) -> None:
        """Run the emulated kernel now, and send its queued packets."""
        self._driver.run()

    def del_peer(self, ip: int) -> None:
        """Remove a peer, and forget whether it was local."""
        self._local_peers.pop(ip, None)
        super().del_peer(ip)

    # -- moving bytes --------------------------------------------------------------------------

    def _takes_gso(self, ip: int) -> bool:
        is_local_peer = self._local_peers.get(ip)
        if is_local_peer is None:
            if (peer := self._peers.get(ip)) is None or self._is_local_peer is None:
                return False
            host = peer.carrier[0]
            is_local_peer = self._local_peers[ip] = _is_loopback(host) and self._is_local_peer(host)
        return is_local_peer and not self._sniffers.are_there()

    def _send_egress(self) -> None:
        egress = self._device.egress
        if not egress:
            return
        pending: list[Egress | GsoPacket] = list(egress)
        egress.clear()
        for item in pending:
            self._send_to_peer(item)
        self._idle_at = self._loop.time() + IDLE_S

    def _send_now(self, item: Egress | GsoPacket) -> bool:
        now = self._loop.time()
        if now < self._idle_at or self._raw_ip is None:
            return False
        self._idle_at = now + IDLE_S
        self._send_to_peer(item)
        return True

    def _send_to_peer(self, item: Egress | GsoPacket) -> None:
        peer = self._peers.get(item.dst_ip)
        if peer is None:
            self._unknown_sent += 1
        elif item.kind == "vxlan":
            sock = self._by_port.get(item.src_port) or self._sources[0]
            self._send(sock, peer.vxlan, item)
        elif self._raw_ip is not None:
            # Other users can bind the raw IP tunnel port elsewhere, so peers do not trust it.
            sock = self._raw_ip if self._held is None else self._sources[0]
            self._send(sock, peer.carrier, item)

    def _send(self, sock: UnderlaySocket, to: Address, item: Egress | GsoPacket) -> None:
        if isinstance(item, GsoPacket):
            sock.send(to, GSO_HEADER.pack(GSO_MARK, item.gso_size) + item.payload, 0)
        else:
            is_seen = item.segment_size > 0 and self._sniffers.are_there()
            sock.send(to, item.payload, item.segment_size, one_by_one=is_seen)
        if sock.backlogged:
            self._loop.add_writer(sock.fileno(), self._write, sock)

    def _write(self, sock: UnderlaySocket) -> None:
        sock.flush()
        if not sock.backlogged:
            self._loop.remove_writer(sock.fileno())

    def _read_vxlan(self, sock: UnderlaySocket) -> None:
        origins, receive = self._origins, self._device.receive_vxlan
        senders, own_ports = self._vxlan_senders, self._held_ports
        budget = MAX_BYTES_PER_TURN
        for _ in range(MAX_RECEIVES_PER_TURN):
            batch = sock.receive() if budget > 0 else None
            if batch is None:
                break
            budget -= len(batch.payload)
            source = batch.source
            # Only our user can hold one of these ports.
            if senders and source[1] not in own_ports and not senders.admits(source):
                continue
            ip = origins.get(source if self._shared else source[0])
            if ip is None:
                self._unknown_received += 1
            elif _is_gso(batch):
                self._device.receive_gso(ip, _gso_packet(batch, "vxlan"))
            else:
                receive(ip, source[1], batch.payload, batch.segment_size)
        self._driver.wake()

    def _read_raw_ip(self, sock: UnderlaySocket) -> None:
        origins, receive = self._origins, self._device.receive_carrier
        senders, own_ports = self._raw_ip_senders, self._held_ports
        budget = MAX_BYTES_PER_TURN
        for _ in range(MAX_RECEIVES_PER_TURN):
            batch = sock.receive() if budget > 0 else None
            if batch is None:
                break
            budget -= len(batch.payload)
            source = batch.source
            if senders and source[1] not in own_ports and not senders.admits(source):
                continue
            ip = origins.get(source if self._shared else source[0])
            if ip is None:
                ip = self._discover(source, batch.payload)
            if ip is None:
                self._unknown_received += 1
            elif _is_gso(batch):
                self._device.receive_gso(ip, _gso_packet(batch, "carrier"))
            else:
                receive(batch.payload, batch.segment_size, ip)
        self._driver.wake()


def _is_loopback(host: str) -> bool:
    return host.startswith("127.")


def _is_gso(batch: Batch) -> bool:
    """Whether a datagram is a GSO packet, which has no checksum and so must come from loopback."""
    payload = batch.payload
    is_marked = payload.startswith(GSO_MARK) and len(payload) > GSO_HEADER.size
    return is_marked and _is_loopback(batch.source[0])


def _gso_packet(batch: Batch, kind: str) -> GsoPacket:
    _, gso_size = GSO_HEADER.unpack_from(batch.payload)
    return GsoPacket(0, kind, batch.payload[GSO_HEADER.size :], gso_size, batch.source[1])
