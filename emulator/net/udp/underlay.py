"""The real sockets of a node's NIC.

``UnderlayDriver`` runs a kernel (``kernel_driver.py``) and sends VXLAN datagrams to the nodes' port
8472, everything else that crosses the emulated physical network as whole IPv4 packets to their
carrier port.

To a sibling, a node of the same program on the same machine, a TCP super-segment goes uncut and
without its checksum: as one datagram behind ``WHOLE``, the same way as its flow's other packets.
While a program of the machine captures the loopback, each packet is a datagram of its own.
"""

from __future__ import annotations

import asyncio
import errno
import functools
import struct
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.stack.devices.underlay import Whole
from podwire.emulator.net.udp.held_ports import HeldPorts
from podwire.emulator.net.udp.sniffers import Sniffers
from podwire.emulator.net.udp.underlay_socket import UnderlaySocket

if TYPE_CHECKING:
    from collections.abc import Callable, MutableSequence

    from podwire.emulator.host.sockets.guard import Guard, Senders
    from podwire.emulator.net.aio.kernel_driver import TimedKernel
    from podwire.emulator.net.udp.underlay_socket import Address, Batch

VXLAN_PORT: Final = 8472  # the Linux kernel's default, not IANA's 4789
CARRIER_PORT: Final = 8473
# Sockets VXLAN is sent from, so that flows differ in their outer source port (RFC 7348 section 5)
# as on a real network; more would only cost file descriptors.
SOURCE_SOCKETS: Final = 4
# Times to look for that many free consecutive ports; each loopback address has its own 28,000.
SOURCE_PORT_TRIES: Final = 100
# What is received from one socket in one iteration of the loop.  The limit in bytes matters more:
# ACKs are sent once an iteration, and a sender whose whole window (512 KiB) is received in one
# iteration cannot send meanwhile.
MAX_RECEIVES_PER_TURN: Final = 64
MAX_BYTES_PER_TURN: Final = 128 * 1024
# After a pause of so many seconds a packet leaves at once; those that follow it leave together, at
# the end of the loop's iteration.
IDLE_S: Final = 0.001
# WHOLE_MARK, with which neither VXLAN nor IPv4 begins, and the size of the pieces.
WHOLE: Final = struct.Struct("!4sH")
WHOLE_MARK: Final = b"\x07PWS"


class Egress(Protocol):
    """Datagrams to send; see ``emulator/net/stack/devices/underlay.py``."""

    @property
    def dst_ip(self) -> int: ...
    @property
    def kind(self) -> str: ...
    @property
    def payload(self) -> bytes: ...
    @property
    def segment_size(self) -> int: ...
    @property
    def src_port(self) -> int: ...


class UnderlayDevice(Protocol):
    """The emulated NIC, as the driver sees it."""

    # The driver sets them.
    takes_whole: Callable[[int], bool]
    send_now: Callable[[Any], bool]

    @property
    def egress(self) -> MutableSequence[Any]:
        """What waits to be sent (``Egress``); the driver clears it."""

    def receive_vxlan(
        self, src_ip: int, src_port: int, payload: bytes, segment_size: int
    ) -> None: ...

    def receive_carrier(self, payload: bytes, segment_size: int) -> None: ...

    def receive_whole(self, src_ip: int, item: Whole) -> None: ...

    def peer_set(self, ip: int, mac: bytes) -> None: ...

    def peer_del(self, ip: int) -> None: ...


class Peer(NamedTuple):
    """Another node: its emulated address, and the real addresses of its two ports."""

    ip: int
    vxlan: Address
    carrier: Address


class UnderlayCounters(NamedTuple):
    """Datagrams, and what was dropped and why."""

    sent: int
    received: int
    send_drops: int  # the kernel's buffer and our queue were full, or the send failed
    unknown_peer_sent: int  # no peer is set for the destination
    unknown_peer_received: int  # from a host that is no peer
    last_error: str
    refused: int = 0  # from sockets of other users


class UnderlayDriver:
    """A node's kernel joined to the real network by UDP sockets on ``host``."""

    def __init__(
        self,
        kernel: TimedKernel,
        device: UnderlayDevice,
        host: str,
        *,
        vxlan_port: int = VXLAN_PORT,
        carrier_port: int = CARRIER_PORT,
        loop: asyncio.AbstractEventLoop | None = None,
        offload: bool = True,
        shared_host: bool = False,
        on_unknown_source: Callable[[Address, bytes], None] | None = None,
        guard: Guard | None = None,
        is_node: Callable[[str], bool] = lambda host: False,
        is_sibling: Callable[[str], bool] | None = None,
    ) -> None:
        """``host`` is the node's underlay address; port 0 takes a free one.

        ``shared_host`` is for hosts with one loopback address: nodes are told apart by their ports,
        so VXLAN is sent from the port that receives it.  ``offload`` False disables UDP_SEGMENT and
        UDP_GRO even if the kernel has them.

        ``on_unknown_source(source, packet)`` is called for a packet from a host that is no peer.
        If it adds the peer with ``set_peer``, the packet is accepted, else dropped.

        ``guard`` drops what other users of the machine send; for ``is_node`` see its ``senders``.
        ``is_sibling`` says whether a real address is that of a node which runs this very program.
        """
        self._device = device
        self._is_sibling = is_sibling
        # Its answers, for the peers that were sent much.
        self._siblings: dict[int, bool] = {}
        self._host = host
        self._ports = (vxlan_port, carrier_port)
        self._loop = loop or asyncio.get_running_loop()
        self._offload = offload
        self._sniffers = Sniffers(self._loop.time)
        self._driver = KernelDriver(kernel, loop=self._loop, drain=self._send_egress)
        self._peers: dict[int, Peer] = {}
        self._shared = shared_host
        self._on_unknown_source = on_unknown_source
        self._guard = guard
        self._is_node = is_node
        self._vxlan_senders: Senders | None = None
        self._carrier_senders: Senders | None = None
        # Keeps other users away from the ports of ``sources``, if that is possible.
        self._held: HeldPorts | None = None
        self._held_ports = range(0)
        # The emulated address of a peer by the source of its datagrams: its host, or its two ports
        # where hosts are shared.
        self._origins: dict[str | Address, int] = {}
        self._vxlan: UnderlaySocket | None = None
        self._carrier: UnderlaySocket | None = None
        self._sources: list[UnderlaySocket] = []
        self._by_port: dict[int, UnderlaySocket] = {}
        self._sockets: list[UnderlaySocket] = []
        self._idle_at = 0.0
        self._unknown_sent = 0
        self._unknown_received = 0

    async def start(self) -> None:
        """Bind the sockets and start running the kernel; OSError if a port is taken."""
        try:
            self._vxlan = self._open(self._ports[0])
            self._carrier = self._open(self._ports[1])
            self._sources = [self._vxlan] if self._shared else self._open_sources()
        except OSError:
            await self.close()
            raise
        if self._guard is not None:
            watch = functools.partial(self._guard.senders, self._host, is_node=self._is_node)
            self._vxlan_senders = watch(port=self.vxlan_port, what="the VXLAN port")
            self._carrier_senders = watch(port=self.carrier_port, what="the raw IP tunnel port")
        self._by_port = {sock.address[1]: sock for sock in self._sources}
        self._loop.add_reader(self._vxlan.fileno(), self._read_vxlan, self._vxlan)
        self._loop.add_reader(self._carrier.fileno(), self._read_carrier, self._carrier)
        self._device.send_now = self._send_now
        if self._is_sibling is not None and self._offload:
            self._device.takes_whole = self._takes_whole
        self._driver.start()

    def _open(self, port: int, *, is_held: bool = False) -> UnderlaySocket:
        sock = UnderlaySocket((self._host, port), offload=self._offload, shares_port=is_held)
        self._sockets.append(sock)
        return sock

    def _open_sources(self) -> list[UnderlaySocket]:
        """Bind consecutive ports, because a vxlan device has a range of them (``srcport``)."""
        self._held = HeldPorts.hold(self._host, SOURCE_SOCKETS)
        if self._held is not None:
            self._held_ports = self._held.ports
            return [self._open(port, is_held=True) for port in self._held.ports]
        for _ in range(SOURCE_PORT_TRIES):
            opened = len(self._sockets)
            first = self._open(0).address[1]
            try:
                for step in range(1, SOURCE_SOCKETS):
                    self._open(first + step)
            except (OSError, OverflowError):
                for sock in self._sockets[opened:]:
                    sock.close()
                del self._sockets[opened:]
                continue
            return self._sockets[opened:]
        raise OSError(
            errno.EADDRINUSE,
            f"no {SOURCE_SOCKETS} consecutive free UDP source ports for VXLAN on {self._host}",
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
        self._vxlan = self._carrier = None

    # -- ports and counters ---------------------------------------------------------------------

    @property
    def vxlan_port(self) -> int:
        """The port that receives VXLAN."""
        assert self._vxlan is not None, "start() first"
        return self._vxlan.address[1]

    @property
    def carrier_port(self) -> int:
        """The port that receives whole IPv4 packets."""
        assert self._carrier is not None, "start() first"
        return self._carrier.address[1]

    @property
    def source_ports(self) -> tuple[int, int]:
        """First and last of the ports that VXLAN is sent from: a vxlan device's ``srcport``."""
        return min(self._by_port), max(self._by_port)

    @property
    def offload(self) -> tuple[bool, bool]:
        """Whether this kernel has UDP_SEGMENT and UDP_GRO."""
        assert self._vxlan is not None, "start() first"
        return self._vxlan.gso, self._vxlan.gro

    def counters(self) -> UnderlayCounters:
        """A snapshot."""
        return UnderlayCounters(
            sum(sock.sent_datagrams for sock in self._sockets),
            sum(sock.received_datagrams for sock in self._sockets),
            sum(sock.send_drops for sock in self._sockets),
            self._unknown_sent,
            self._unknown_received,
            next((sock.last_error for sock in self._sockets if sock.last_error), ""),
            sum(
                senders.refused
                for senders in (self._vxlan_senders, self._carrier_senders)
                if senders is not None
            ),
        )

    def wake(self) -> None:
        """Have the kernel run soon (after a change from outside)."""
        self._driver.wake()

    def flush(self) -> None:
        """Send now what the kernel has to send."""
        self._driver.run()

    # -- peers ---------------------------------------------------------------------------------

    def set_peer(
        self,
        ip: int,
        host: str,
        vxlan_port: int = VXLAN_PORT,
        carrier_port: int = CARRIER_PORT,
        *,
        mac: bytes | None = None,
    ) -> None:
        """Set the real address and ports of the node with the emulated address ``ip``.

        With ``mac`` the emulated NIC also answers ARP for it.  UsageError where another peer
        already has that underlay host (or port, where the host is shared): VXLAN's source port may
        be any, so the host must tell them apart.
        """
        peer = Peer(ip, (host, vxlan_port), (host, carrier_port))
        origins = self._origins_of(peer)
        for origin in origins:
            known = self._origins.get(origin)
            if known is not None and known != ip:
                raise UsageError(
                    f"underlay host {host} already belongs to {format_ip(known)}, not to "
                    f"{format_ip(ip)}: every node needs a separate underlay address"
                )
        if ip in self._peers:
            self.del_peer(ip)
        for origin in origins:
            self._origins[origin] = ip
        self._peers[ip] = peer
        if mac is not None:
            self._device.peer_set(ip, mac)

    def del_peer(self, ip: int) -> None:
        """Forget a node; nothing if it is not known."""
        peer = self._peers.pop(ip, None)
        self._siblings.pop(ip, None)
        if peer is not None:
            for origin in self._origins_of(peer):
                del self._origins[origin]
            self._device.peer_del(ip)

    def _origins_of(self, peer: Peer) -> tuple[str | Address, ...]:
        return tuple({peer.vxlan, peer.carrier}) if self._shared else (peer.vxlan[0],)

    def peers(self) -> tuple[Peer, ...]:
        """Every peer, in the order they were set."""
        return tuple(self._peers.values())

    # -- moving bytes --------------------------------------------------------------------------

    def _takes_whole(self, ip: int) -> bool:
        is_sibling = self._siblings.get(ip)
        if is_sibling is None:
            if (peer := self._peers.get(ip)) is None or self._is_sibling is None:
                return False
            host = peer.carrier[0]
            is_sibling = self._siblings[ip] = _is_loopback(host) and self._is_sibling(host)
        return is_sibling and not self._sniffers.are_there()

    def _send_egress(self) -> None:
        egress = self._device.egress
        if not egress:
            return
        pending: list[Egress | Whole] = list(egress)
        egress.clear()
        for item in pending:
            self._send_to_peer(item)
        self._idle_at = self._loop.time() + IDLE_S

    def _send_now(self, item: Egress | Whole) -> bool:
        now = self._loop.time()
        if now < self._idle_at or self._carrier is None:
            return False
        self._idle_at = now + IDLE_S
        self._send_to_peer(item)
        return True

    def _send_to_peer(self, item: Egress | Whole) -> None:
        peer = self._peers.get(item.dst_ip)
        if peer is None:
            self._unknown_sent += 1
        elif item.kind == "vxlan":
            sock = self._by_port.get(item.src_port) or self._sources[0]
            self._send(sock, peer.vxlan, item)
        elif self._carrier is not None:
            # Nodes do not trust the carrier port: other users have it at other addresses.
            sock = self._carrier if self._held is None else self._sources[0]
            self._send(sock, peer.carrier, item)

    def _send(self, sock: UnderlaySocket, to: Address, item: Egress | Whole) -> None:
        if isinstance(item, Whole):
            sock.send(to, WHOLE.pack(WHOLE_MARK, item.gso_size) + item.payload, 0)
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
        room = MAX_BYTES_PER_TURN
        for _ in range(MAX_RECEIVES_PER_TURN):
            batch = sock.receive() if room > 0 else None
            if batch is None:
                break
            room -= len(batch.payload)
            source = batch.source
            # Whoever has one of these ports has our user.
            if senders and source[1] not in own_ports and not senders.admits(source):
                continue
            ip = origins.get(source if self._shared else source[0])
            if ip is None:
                self._unknown_received += 1
            elif _is_whole(batch):
                self._device.receive_whole(ip, _whole(batch, "vxlan"))
            else:
                receive(ip, source[1], batch.payload, batch.segment_size)
        self._driver.wake()

    def _read_carrier(self, sock: UnderlaySocket) -> None:
        origins, receive = self._origins, self._device.receive_carrier
        senders, own_ports = self._carrier_senders, self._held_ports
        room = MAX_BYTES_PER_TURN
        for _ in range(MAX_RECEIVES_PER_TURN):
            batch = sock.receive() if room > 0 else None
            if batch is None:
                break
            room -= len(batch.payload)
            source = batch.source
            if senders and source[1] not in own_ports and not senders.admits(source):
                continue
            origin = source if self._shared else source[0]
            if origin not in origins and self._on_unknown_source is not None:
                self._on_unknown_source(source, batch.payload)
            if origin not in origins:
                self._unknown_received += 1
            elif _is_whole(batch):
                self._device.receive_whole(origins[origin], _whole(batch, "carrier"))
            else:
                receive(batch.payload, batch.segment_size)
        self._driver.wake()


def _is_loopback(host: str) -> bool:
    return host.startswith("127.")


def _is_whole(batch: Batch) -> bool:
    """Only what comes from this machine may be without a checksum."""
    payload = batch.payload
    is_marked = payload.startswith(WHOLE_MARK) and len(payload) > WHOLE.size
    return is_marked and _is_loopback(batch.source[0])


def _whole(batch: Batch, kind: str) -> Whole:
    _, gso_size = WHOLE.unpack_from(batch.payload)
    return Whole(0, kind, batch.payload[WHOLE.size :], gso_size, batch.source[1])
