"""UDP sockets of one namespace (RFC 768, RFC 1122 section 4.1)."""

from __future__ import annotations

import errno
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import LOOPBACK6
from podwire.emulator.net.stack.packet import Drop, DropReason, IcmpError
from podwire.emulator.net.stack.sock.ports import check_local, pick_port, source_for_ipv6
from podwire.emulator.net.stack.sock.tcp import Endpoint, icmp_errno
from podwire.emulator.net.wire import ipv4, udp

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.base.owner import Owner
    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace
    from podwire.emulator.net.stack.sock.settings import SocketSettings

MAX_PAYLOAD: Final = 65535 - 20 - 8
# net.core.rmem_default; Linux counts each datagram's overhead too, here it is a constant.
RECEIVE_BUFFER: Final = 212992
DATAGRAM_OVERHEAD: Final = 512
# Reports waiting for a socket that asked for them (IP_RECVERR); older ones are dropped.
MAX_REPORTS: Final = 64
# What sendto(2) and connect(2) make of a drop (net/ipv4/fib_semantics.c fib_props for routes).
_SEND_ERRORS: Final = {
    DropReason.NO_ROUTE: (errno.ENETUNREACH, "Network is unreachable"),
    DropReason.BLACKHOLE: (errno.EINVAL, "Invalid argument"),
    DropReason.UNREACHABLE: (errno.EHOSTUNREACH, "No route to host"),
    DropReason.PROHIBITED: (errno.EACCES, "Permission denied"),
    DropReason.TOO_BIG: (errno.EMSGSIZE, "Message too long"),
    DropReason.NETFILTER_DROP: (errno.EPERM, "Operation not permitted"),
    DropReason.NETFILTER_REJECT: (errno.EPERM, "Operation not permitted"),
}


class Datagram(NamedTuple):
    """One received datagram; ``ttl`` as it arrived (IP_RECVTTL)."""

    data: bytes
    source: Endpoint
    ttl: int


class IcmpReport(NamedTuple):
    """An ICMP error about a datagram of ours (IP_RECVERR): its sender and what it quoted."""

    icmp_type: int
    code: int
    reporter: int
    local: Endpoint
    remote: Endpoint
    mtu: int


def _nothing() -> None:
    """The default of ``UdpSocket.notify``."""


class UdpSocket:
    """A bound UDP socket; ``notify`` is called when ``receive`` or ``take_error`` has something.

    ``error`` is the pending errno of a connected socket (SO_ERROR).
    """

    __slots__ = (
        "_queue",
        "_queued_bytes",
        "_sockets",
        "drops",
        "dual_stack",
        "error",
        "local",
        "notify",
        "owner",
        "remote",
        "reports",
        "want_reports",
    )

    def __init__(self, sockets: UdpSockets, local: Endpoint, remote: Endpoint | None) -> None:
        self._sockets = sockets
        self.local = local
        self.remote = remote
        self.notify: Callable[[], None] = _nothing
        self.dual_stack = False  # on all addresses: whether that includes ::1
        self.error = 0
        self.drops = 0
        self.owner: Owner | None = None
        self.want_reports = False
        self.reports: deque[IcmpReport] = deque(maxlen=MAX_REPORTS)
        self._queue: deque[Datagram] = deque()
        self._queued_bytes = 0

    @property
    def receive_queue(self) -> int:
        """Bytes waiting, overhead included as in ``ss``."""
        return self._queued_bytes

    def put(self, datagram: Datagram) -> bool:
        """Queue what arrived; False if the buffer is full."""
        size = len(datagram.data) + DATAGRAM_OVERHEAD
        if self._queued_bytes + size > RECEIVE_BUFFER:
            self.drops += 1
            return False
        self._queued_bytes += size
        self._queue.append(datagram)
        self.notify()
        return True

    def receive(self) -> Datagram | None:
        """Return the oldest datagram, None if there is none."""
        if not self._queue:
            return None
        datagram = self._queue.popleft()
        self._queued_bytes -= len(datagram.data) + DATAGRAM_OVERHEAD
        return datagram

    def take_error(self) -> int:
        """Return and clear the pending errno."""
        error, self.error = self.error, 0
        return error

    def send(self, data: bytes, to: Endpoint | None = None, *, ttl: int = 0) -> None:
        """Send one datagram; raises OSError (EMSGSIZE, ENETUNREACH, EPERM, EDESTADDRREQ).

        A ``ttl`` of 0 is ip_default_ttl.
        """
        target = to or self.remote
        if target is None:
            raise OSError(errno.EDESTADDRREQ, "Destination address required")
        if target.ip == LOOPBACK6 or self.local.ip == LOOPBACK6:
            self._sockets.loop_back(self, target, data, ttl)
        else:
            self._sockets.transmit(self.local, target, data, ttl)

    def close(self) -> None:
        """Free the port; queued datagrams are lost."""
        self._sockets.remove(self)
        self._queue.clear()
        self._queued_bytes = 0
        self.notify = _nothing


class UdpSockets:
    """All UDP sockets of a namespace, found by port."""

    def __init__(
        self, ns: SocketNamespace, rng: random.Random, mib: dict[str, int], settings: SocketSettings
    ) -> None:
        self._mib = mib
        self.received = 0
        self.sent = 0
        self._ns = ns
        self._settings = settings
        self._rng = rng
        self._by_port: dict[int, list[UdpSocket]] = {}
        self._ident = 0

    def bind(
        self, ip: int, port: int, remote: Endpoint | None = None, *, reuse_address: bool = False
    ) -> UdpSocket:
        """Open a socket at ``ip`` (0: any) and ``port`` (0: ephemeral), connected if ``remote``.

        Raises OSError: EADDRINUSE, EADDRNOTAVAIL, ENETUNREACH, EAGAIN (no ephemeral port left).
        """
        check_local(self._ns, ip)
        if remote is not None and LOOPBACK6 in (ip, remote.ip):
            ip = source_for_ipv6(self._ns, ip, remote.ip)
        elif remote is not None and not ip:
            source = self._ns.source_address(remote.ip)
            if source is None:
                raise unreachable_error(self._ns, remote.ip)
            ip = source
        if not port:
            free = pick_port(
                self._rng, self._settings, lambda candidate: self._taken(ip, candidate)
            )
            if free is None:
                raise OSError(errno.EAGAIN, "Resource temporarily unavailable")
            port = free
        elif not reuse_address and self._taken(ip, port):
            raise OSError(errno.EADDRINUSE, "Address already in use")
        sock = UdpSocket(self, Endpoint(ip, port), remote)
        self._by_port.setdefault(port, []).append(sock)
        return sock

    def _taken(self, ip: int, port: int) -> bool:
        return any(
            other.local.ip == ip
            or (not ip and other.local.ip != LOOPBACK6)
            or (not other.local.ip and (ip != LOOPBACK6 or other.dual_stack))
            for other in self._by_port.get(port, ())
        )

    def remove(self, sock: UdpSocket) -> None:
        """Forget a closed socket."""
        sockets = self._by_port.get(sock.local.port, [])
        if sock in sockets:
            sockets.remove(sock)
            if not sockets:
                del self._by_port[sock.local.port]

    def all(self) -> list[UdpSocket]:
        """Every socket, by port then age."""
        return [sock for port in sorted(self._by_port) for sock in self._by_port[port]]

    def find(self, local: Endpoint, remote: Endpoint) -> UdpSocket | None:
        """The best match as Linux scores it: connected, then bound address, then newest."""
        best: UdpSocket | None = None
        best_score = -1
        for sock in self._by_port.get(local.port, ()):
            if sock.local.ip and sock.local.ip != local.ip:
                continue
            if sock.remote is not None and sock.remote != remote:
                continue
            score = 2 * (sock.remote is not None) + (sock.local.ip != 0)
            if score >= best_score:
                best, best_score = sock, score
        return best

    def wants(self, packet: Packet) -> bool:
        """True if a socket here takes this packet."""
        if packet.dport not in self._by_port:
            return False
        local, remote = Endpoint(packet.dst, packet.dport), Endpoint(packet.src, packet.sport)
        return self.find(local, remote) is not None

    def deliver(self, packet: Packet) -> Drop | None:
        """Take a UDP packet for this namespace."""
        data, offset = packet.data, packet.header_len
        length = udp.length_of(data, offset)
        if not length:
            self._mib["UdpInErrors"] += 1
            is_short = packet.payload_len < udp.HEADER_LEN
            return Drop(DropReason.BAD_HEADER, "short UDP header" if is_short else "bad UDP length")
        if udp.is_corrupt(data, offset, length, packet.src, packet.dst):
            self._mib["UdpInCsumErrors"] += 1
            return Drop(DropReason.BAD_CHECKSUM, "UDP")
        source = Endpoint(packet.src, packet.sport)
        sock = self.find(Endpoint(packet.dst, packet.dport), source)
        if sock is None:
            self._mib["UdpNoPorts"] += 1
            return Drop(
                DropReason.NO_SOCKET, f"udp port {packet.dport}", icmp=IcmpError.PORT_UNREACHABLE
            )
        if not sock.put(
            Datagram(data[offset + udp.HEADER_LEN : offset + length], source, packet.ttl)
        ):
            self._mib["UdpRcvbufErrors"] += 1
            return Drop(DropReason.SOCKET_BUFFER_FULL, f"udp port {packet.dport}")
        self.received += 1
        return None

    def icmp_error(self, report: IcmpReport) -> None:
        """Hand an ICMP error to the socket whose datagram it quotes."""
        sock = self.find(report.local, report.remote)
        if sock is None:
            return
        if sock.want_reports:
            sock.reports.append(report)
            sock.notify()
        if sock.remote is not None:
            error = icmp_errno(report.icmp_type, report.code)
            if error and not (report.icmp_type == 3 and report.code == 4):
                sock.error = error
                sock.notify()

    def loop_back(self, sender: UdpSocket, remote: Endpoint, data: bytes, ttl: int) -> None:
        """Pass a datagram for ::1 to its socket."""
        if len(data) > MAX_PAYLOAD:
            raise OSError(errno.EMSGSIZE, "Message too long")
        source = Endpoint(source_for_ipv6(self._ns, sender.local.ip, remote.ip), sender.local.port)
        sender.dual_stack = True
        datagram = Datagram(data, source, ttl or ipv4.DEFAULT_TTL)
        deliver = partial(self._deliver_loopback, sender, remote, datagram)
        self._settings.loop_back(udp.HEADER_LEN + len(data), deliver)

    def _deliver_loopback(self, sender: UdpSocket, remote: Endpoint, datagram: Datagram) -> None:
        for sock in reversed(self._by_port.get(remote.port, [])):
            is_bound = sock.local.ip == LOOPBACK6 or (not sock.local.ip and sock.dual_stack)
            if is_bound and sock.remote in (None, datagram.source):
                sock.put(datagram)
                return
        if sender.remote is not None:
            sender.error = errno.ECONNREFUSED
            sender.notify()

    def transmit(self, local: Endpoint, remote: Endpoint, data: bytes, ttl: int) -> None:
        """Build and send one datagram, fragmented by the namespace if it is too big."""
        if len(data) > MAX_PAYLOAD:
            raise OSError(errno.EMSGSIZE, "Message too long")
        src = local.ip or self._ns.source_address(remote.ip)
        if src is None:
            raise unreachable_error(self._ns, remote.ip)
        datagram = udp.build(src, remote.ip, local.port, remote.port, data)
        total = ipv4.HEADER_LEN + len(datagram)
        # DF as with IP_PMTUDISC_WANT: set where the datagram fits, else it is fragmented here.
        frag = ipv4.DF if total <= self._ns.route_mtu(remote.ip, src) else 0
        self._ident = (self._ident + 1) & 0xFFFF
        ttl = ttl or self._settings.default_ttl
        packet = ipv4.build(
            src, remote.ip, udp.PROTO, datagram, ttl=ttl, ident=self._ident, frag=frag
        )
        raise_drop(self._ns.output(packet))
        self.sent += 1


def raise_drop(drop: Drop | None) -> None:
    """Raise the OSError that sendto(2) gives for a dropped packet; most drops give none."""
    if drop is not None and drop.reason in _SEND_ERRORS:
        raise OSError(*_SEND_ERRORS[drop.reason])


def unreachable_error(ns: SocketNamespace, dst: int, src: int = 0) -> OSError:
    """The OSError of connect(2) for an address without a usable route."""
    return OSError(*_SEND_ERRORS[ns.route_rejection(dst, src) or DropReason.NO_ROUTE])
