"""ICMP echo sockets, as Linux's unprivileged ping sockets: one identifier each (RFC 792)."""

from __future__ import annotations

import errno
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import LOOPBACK6
from podwire.emulator.net.stack.sock.errors import PacketTooLongError
from podwire.emulator.net.stack.sock.ports import check_local, source_for_ipv6
from podwire.emulator.net.stack.sock.udp import raise_drop, unreachable_error
from podwire.emulator.net.wire import icmpv4, ipv4
from podwire.emulator.net.wire.checksum import checksum

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace
    from podwire.emulator.net.stack.sock.settings import SocketSettings

# Unread replies; ping reads immediately, so only a stuck program gets this far.
MAX_QUEUED: Final = 1024
MAX_PAYLOAD: Final = 65535 - 20 - 8


class EchoResponse(NamedTuple):
    """What came back for an echo request: a reply (type 0) or an ICMP error.

    ``source`` is who sent it, ``ttl`` its TTL on arrival, ``seq`` the request's sequence number,
    ``size`` the ICMP bytes (header included), ``mtu`` set for fragmentation needed.
    """

    icmp_type: int
    code: int
    source: int
    ttl: int
    seq: int
    size: int
    data: bytes
    mtu: int = 0


def _nothing() -> None:
    """The default of ``PingSocket.notify``."""


class PingSocket:
    """An echo identifier; ``notify`` is called when ``receive`` has something."""

    __slots__ = ("_queue", "_sockets", "ident", "notify", "source")

    def __init__(self, sockets: PingSockets, ident: int, source: int) -> None:
        self._sockets = sockets
        self._queue: deque[EchoResponse] = deque()
        self.ident = ident
        self.source = source
        self.notify: Callable[[], None] = _nothing

    def send(
        self,
        dst: int,
        seq: int,
        data: bytes,
        *,
        ttl: int = 0,
        dont_fragment: bool = True,
        split: bool = True,
    ) -> None:
        """Send one echo request; raises OSError (ENETUNREACH, EMSGSIZE, EPERM …).

        With ``dont_fragment`` routers may not fragment it.  This node still does where it is larger
        than the route's MTU, unless ``split`` is false: then that is a PacketTooLongError.
        A ``ttl`` of 0 is ip_default_ttl.
        """
        self._sockets.transmit(self, dst, seq, data, ttl, dont_fragment, split)

    def put(self, response: EchoResponse) -> None:
        """Queue what came back."""
        if len(self._queue) < MAX_QUEUED:
            self._queue.append(response)
            self.notify()

    def receive(self) -> EchoResponse | None:
        """Return the oldest response, None if there is none."""
        return self._queue.popleft() if self._queue else None

    def close(self) -> None:
        """Free the identifier."""
        self._sockets.remove(self)
        self.notify = _nothing


class PingSockets:
    """All echo sockets of a namespace, found by identifier."""

    def __init__(self, ns: SocketNamespace, rng: random.Random, settings: SocketSettings) -> None:
        self._settings = settings
        self._ns = ns
        self._rng = rng
        self.sent = 0
        self._sockets: dict[int, PingSocket] = {}
        self._packet_ident = 0

    def open(self, source: int = 0) -> PingSocket:
        """Open a socket with a free identifier; ``source`` 0 takes the route's address.

        Raises OSError: EADDRNOTAVAIL, EAGAIN (all 65,535 identifiers are in use).
        """
        check_local(self._ns, source)
        start = self._rng.randrange(1, 65536)
        for step in range(65535):
            ident = 1 + (start + step) % 65535
            if ident not in self._sockets:
                sock = PingSocket(self, ident, source)
                self._sockets[ident] = sock
                return sock
        raise OSError(errno.EAGAIN, "Resource temporarily unavailable")

    def remove(self, sock: PingSocket) -> None:
        """Forget a closed socket."""
        if self._sockets.get(sock.ident) is sock:
            del self._sockets[sock.ident]

    def transmit(
        self,
        sock: PingSocket,
        dst: int,
        seq: int,
        data: bytes,
        ttl: int,
        dont_fragment: bool,
        split: bool,
    ) -> None:
        """Build and send one echo request."""
        if len(data) > MAX_PAYLOAD:
            raise OSError(errno.EMSGSIZE, "Message too long")
        if LOOPBACK6 in (sock.source, dst):
            source_for_ipv6(self._ns, sock.source, dst)
            size = icmpv4.HEADER_LEN + len(data)
            ttl = ipv4.DEFAULT_TTL
            reply = EchoResponse(icmpv4.ECHO_REPLY, 0, dst, ttl, seq & 0xFFFF, size, data)
            loop_back = self._settings.loop_back
            loop_back(size, partial(loop_back, size, partial(sock.put, reply)))
            return
        source = sock.source or self._ns.source_address(dst)
        if source is None:
            raise unreachable_error(self._ns, dst)
        message = icmpv4.echo_request(sock.ident, seq & 0xFFFF, data).emit()
        total = ipv4.HEADER_LEN + len(message)
        mtu = self._ns.route_mtu(dst, source)
        fits = total <= mtu
        if not fits and not split:
            raise PacketTooLongError(mtu)
        self._packet_ident = (self._packet_ident + 1) & 0xFFFF
        frag = ipv4.DF if dont_fragment and fits else 0
        ttl = ttl or self._settings.default_ttl
        packet = ipv4.build(
            source, dst, ipv4.ICMP, message, ttl=ttl, ident=self._packet_ident, frag=frag
        )
        self.sent += 1
        raise_drop(self._ns.output(packet))

    def echo_reply(self, packet: Packet) -> None:
        """Deliver an echo reply to the socket with its identifier."""
        data, at = packet.data, packet.header_len
        size = len(data) - at
        if size < icmpv4.HEADER_LEN or checksum(data[at:]):
            return
        kind, code = icmpv4.type_and_code(data, at)
        sock = self._sockets.get(icmpv4.ident_of(data, at))
        if sock is not None and kind == icmpv4.ECHO_REPLY:
            seq, body = icmpv4.seq_of(data, at), data[at + icmpv4.HEADER_LEN :]
            sock.put(EchoResponse(kind, code, packet.src, packet.ttl, seq, size, body))

    def icmp_error(
        self, packet: Packet, icmp_type: int, code: int, mtu: int, quoted: Packet
    ) -> None:
        """Deliver an ICMP error to the socket whose echo request it quotes."""
        data, at = quoted.data, quoted.header_len
        sock = self._sockets.get(icmpv4.ident_of(data, at))
        if sock is not None and data[at] == icmpv4.ECHO_REQUEST:
            seq, size = icmpv4.seq_of(data, at), packet.payload_len
            sock.put(EchoResponse(icmp_type, code, packet.src, packet.ttl, seq, size, b"", mtu))
