"""ICMP echo sockets, like Linux's ping sockets: one identifier each (RFC 792, 4443)."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base import linux
from podwire.emulator.net.addr import IP_MAX, any_address
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.sock.errors import PacketTooLongError, raise_drop, source_for
from podwire.emulator.net.stack.sock.ports import Binding, scope_of
from podwire.emulator.net.stack.sock.udp import MAX_PAYLOAD, MAX_PAYLOAD6
from podwire.emulator.net.wire import icmpv4, ipv4
from podwire.emulator.net.wire import ip as ip_header
from podwire.emulator.net.wire.checksum import checksum

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace
    from podwire.emulator.net.stack.sock.settings import SocketSettings

# Unread replies; ping reads immediately, so only a stuck program gets this far.
MAX_QUEUED: Final = 1024


class EchoResponse(NamedTuple):
    """What came back for an echo request: a reply or an error, in ICMP or ICMPv6.

    ``source`` is who sent it, ``ttl`` its TTL on arrival, ``seq`` the request's sequence number,
    ``size`` the ICMP bytes (header included), ``mtu`` set if the request was too big, and
    ``device`` is the scope of a link-local source.
    """

    icmp_type: int
    code: int
    source: int
    ttl: int
    seq: int
    size: int
    data: bytes
    mtu: int = 0
    device: str = ""

    @property
    def is_reply(self) -> bool:
        """True for an echo reply, False for an error."""
        return self.icmp_type == family_of(self.source).echo_reply


def _nothing() -> None:
    """The default of ``PingSocket.notify``."""


class PingSocket:
    """An echo identifier; ``notify`` is called when ``receive`` has something."""

    __slots__ = ("_queue", "_sockets", "device", "ident", "notify", "source")

    def __init__(self, sockets: PingSockets, ident: int, binding: Binding) -> None:
        self._sockets = sockets
        self._queue: deque[EchoResponse] = deque()
        self.ident = ident
        self.source = binding.ip
        self.device = binding.device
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
        device: str = "",
    ) -> None:
        """Send one echo request; raises OSError (ENETUNREACH, EMSGSIZE, EPERM …).

        With ``dont_fragment`` routers may not fragment it.  This node still does where it is larger
        than the route's MTU, unless ``split`` is false: then that is a PacketTooLongError.
        A ``ttl`` of 0 is the default of the family.  ``device`` is the outgoing device.
        """
        self._sockets.transmit(
            self, dst, seq, data, ttl, dont_fragment, split, device or self.device
        )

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

    def __init__(
        self, ns: SocketNamespace, rng: random.Random, mib: dict[str, int], settings: SocketSettings
    ) -> None:
        self._mib = mib
        self._settings = settings
        self._ns = ns
        self._rng = rng
        self.sent = 0
        self._sockets: dict[int, PingSocket] = {}
        self._packet_ident = 0

    def open(self, binding: Binding) -> PingSocket:
        """Open a socket with a free identifier; an unbound one serves both families.

        Raises OSError EAGAIN (all 65,535 identifiers are in use).
        """
        start = self._rng.randrange(1, 65536)
        for step in range(65535):
            ident = 1 + (start + step) % 65535
            if ident not in self._sockets:
                sock = PingSocket(self, ident, binding)
                self._sockets[ident] = sock
                return sock
        raise linux.error(linux.EAGAIN)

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
        device: str,
    ) -> None:
        """Build and send one echo request."""
        ns, family, is_ipv4 = self._ns, family_of(dst), dst <= IP_MAX
        if len(data) > (MAX_PAYLOAD if is_ipv4 else MAX_PAYLOAD6):
            raise linux.error(linux.EMSGSIZE)
        if sock.source and any_address(sock.source) != any_address(dst):
            raise linux.error(linux.EAFNOSUPPORT)
        source = source_for(ns, sock.source, dst, device)
        mtu = ns.route_mtu(dst, source, device)
        fits = family.header_len + icmpv4.HEADER_LEN + len(data) <= mtu
        if not fits and not split:
            raise PacketTooLongError(mtu)
        self._packet_ident = (self._packet_ident + 1) & 0xFFFF
        packet = ip_header.build_icmp(
            source,
            dst,
            icmpv4.Icmp(family.echo_request, 0, sock.ident << 16 | seq & 0xFFFF, data),
            ttl=ttl or (self._settings.default_ttl if is_ipv4 else ns.hop_limit(dst, device)),
            ident=self._packet_ident,
            frag=ipv4.DF if dont_fragment and fits else 0,
        )
        if is_ipv4:
            self.sent += 1
        else:
            self._mib["Icmp6OutEchos"] += 1
        raise_drop(ns.output(packet, oif=device))

    def echo_reply(self, packet: Packet) -> None:
        """Deliver an echo reply to the socket with its identifier."""
        data, at = packet.data, packet.header_len
        size = len(data) - at
        pseudo_header = ip_header.icmp_sum(packet.src, packet.dst, size)
        if size < icmpv4.HEADER_LEN or checksum(data[at:], pseudo_header):
            return
        kind, code = icmpv4.type_and_code(data, at)
        sock = self._sockets.get(icmpv4.ident_of(data, at))
        if sock is not None and kind == family_of(packet.src).echo_reply:
            seq, body = icmpv4.seq_of(data, at), data[at + icmpv4.HEADER_LEN :]
            sock.put(
                EchoResponse(
                    kind, code, packet.src, packet.ttl, seq, size, body, 0, scope_of(packet)
                )
            )

    def icmp_error(
        self, packet: Packet, icmp_type: int, code: int, mtu: int, quoted: Packet
    ) -> None:
        """Deliver an ICMP error to the socket whose echo request it quotes."""
        data, at = quoted.data, quoted.header_len
        sock = self._sockets.get(icmpv4.ident_of(data, at))
        if sock is not None and data[at] == family_of(quoted.src).echo_request:
            seq, size = icmpv4.seq_of(data, at), packet.payload_len
            sock.put(
                EchoResponse(
                    icmp_type, code, packet.src, packet.ttl, seq, size, b"", mtu, scope_of(packet)
                )
            )
