"""All sockets of one network namespace: opening, demultiplexing, closing and listing.

One table serves both families.  It is keyed by the addresses on the wire, so an IPv4 connection of
an IPv6 socket has IPv4 addresses here; only the names that programs see are IPv4-mapped.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base import linux
from podwire.emulator.base.owner import CURRENT_OWNER, SERVER_CLIENT, is_in_probe
from podwire.emulator.net.addr import IP_MAX, V6, any_address, ip_version, mapped, needs_scope
from podwire.emulator.net.stack.hooks import LocalDelivery
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import TCP, UDP, Drop, DropReason
from podwire.emulator.net.stack.sock.blackhole import SILENT_RESET
from podwire.emulator.net.stack.sock.connections import (
    MAX_CONNECTIONS,
    Key,
)
from podwire.emulator.net.stack.sock.errors import connected_source
from podwire.emulator.net.stack.sock.listener import TcpListener
from podwire.emulator.net.stack.sock.passive_open import PassiveOpen
from podwire.emulator.net.stack.sock.ping import PingSocket, PingSockets
from podwire.emulator.net.stack.sock.ports import Binding, bind, destination, pick_port, scope_of
from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection, TcpInfo
from podwire.emulator.net.stack.sock.tcp_state import (
    CLOSED,
    ESTABLISHED,
    LISTEN,
    SYN_RECEIVED,
    SYN_SENT,
    TIME_WAIT,
)
from podwire.emulator.net.stack.sock.udp import IcmpReport, UdpSocket, UdpSockets
from podwire.emulator.net.wire import icmpv4, tcp
from podwire.emulator.net.wire.tcp import ACK, RST, SYN
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, parse_segment

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sock.namespace import SocketNamespace
    from podwire.emulator.net.stack.sock.observer import SocketObserver

# A connection that replaces one in TIME_WAIT starts with a sequence number this far beyond the old
# one's (tcp_conn_request).
TIME_WAIT_REUSE_GAP: Final = 65535 + 2
TIME_WAIT_REUSE_DELAY_S: Final = 1.0  # net.ipv4.tcp_tw_reuse_delay

ANY: Final = Endpoint(0, 0)


class SocketInfo(NamedTuple):
    """One socket for ``ss``: ``proto`` is ``tcp`` or ``udp``."""

    proto: str
    tcp: TcpInfo
    socket: TcpConnection | TcpListener | UdpSocket | None = None

    @property
    def binding(self) -> Binding:
        """The local address and the options that depend on the family."""
        sock, ip = self.socket, self.tcp.local.ip
        if sock is None:
            return Binding(ip, ip_version(ip), ip > IP_MAX)
        if isinstance(sock, TcpConnection):
            return Binding(ip, sock.version, False, sock.device)
        return sock.binding

    @property
    def version(self) -> int:
        """The family of the socket: 6 also for an IPv4 connection of a listener on ``::``."""
        return self.binding.version

    @property
    def v6only(self) -> bool:
        """Whether the socket has IPV6_V6ONLY."""
        return self.binding.v6only

    @property
    def device(self) -> str:
        """The scope of a link-local address, or ""."""
        return self.binding.device

    @property
    def local(self) -> Endpoint:
        """The local end as the socket names it: IPv4-mapped in an IPv6 socket."""
        return self._named(self.tcp.local)

    @property
    def remote(self) -> Endpoint:
        """The remote end as the socket names it; the wildcard address if there is none."""
        return self._named(self.tcp.remote)

    def _named(self, end: Endpoint) -> Endpoint:
        return end if self.version == 4 else Endpoint(mapped(end.ip) if end.ip else V6, end.port)

    def accepts(self, ip: int) -> bool:
        """Return True if the socket's binding includes the local address ``ip``."""
        return self.binding.accepts(ip)


class SocketTable(PassiveOpen, LocalDelivery):
    """The transport layer of one namespace."""

    def __init__(
        self, ns: SocketNamespace, *, clock: Callable[[], float], rng: random.Random
    ) -> None:
        """``clock`` gives seconds (the loop's time); ``rng`` ports and sequence numbers."""
        super().__init__(ns, clock=clock, rng=rng)
        self._udp = UdpSockets(ns, rng, self.mib, self.settings)
        # Like raw sockets, they see ICMP errors and the segments that belong to no connection.
        self.raw_listeners: tuple[Callable[[Packet], None], ...] = ()
        self._ping = PingSockets(ns, rng, self.mib, self.settings)
        # The ports, such as (80, "tcp"), of built-in servers that a real machine would not have.
        # When a program binds one, its function is called once, and must close the server's socket.
        self.yielding_ports: dict[tuple[int, str], Callable[[], None]] = {}

    def observe(self, observer: SocketObserver) -> None:
        """Report later connections and datagrams to ``observer``."""
        self.observer = observer
        self._udp.observer = observer

    # -- opening sockets -----------------------------------------------------------------------

    def _bind(self, ip: int, v6only: bool | None, device: str) -> Binding:
        is_only = bool(self.settings.bindv6only) if v6only is None else v6only
        return bind(self._ns, ip, is_only, device)

    def reclaim(self, port: int, protocol: str) -> None:
        """Free a port if it is one of ``yielding_ports``."""
        release = self.yielding_ports.pop((port, protocol), None)
        if release is not None:
            release()

    def tcp_listen(
        self,
        ip: int,
        port: int,
        backlog: int = 128,
        *,
        v6only: bool | None = None,
        device: str = "",
    ) -> TcpListener:
        """Listen at ``ip`` and ``port`` (0 is ephemeral), as with SO_REUSEADDR.

        0 is any IPv4 address.  ``V6`` is any address of both families, unless ``v6only``, whose
        default is net.ipv6.bindv6only.  Raises OSError: EADDRINUSE, EADDRNOTAVAIL, EINVAL.
        """
        binding = self._bind(ip, v6only, device)
        self.reclaim(port, "tcp")
        if not port:
            free = pick_port(
                self._rng, self.settings, lambda candidate: self._listening(binding, candidate)
            )
            if free is None:
                raise linux.error(linux.EADDRINUSE)
            port = free
        elif self._listening(binding, port):
            raise linux.error(linux.EADDRINUSE)
        listener = TcpListener(self, binding, port, backlog)
        self._listeners[listener.local] = listener
        return listener

    def _listening(self, binding: Binding, port: int) -> bool:
        return any(
            key[1] == port and each.binding.conflicts(binding)
            for key, each in self._listeners.items()
        )

    def tcp_connect(
        self, remote: Endpoint, local: Endpoint = ANY, *, iss: int | None = None, device: str = ""
    ) -> TcpConnection:
        """Start connecting; the SYN goes out with the next ``handle_timer``.

        ``iss`` chooses the first sequence number, by which a trace recognizes its probe.  A probe
        ignores learned path MTUs.
        ``device`` is the scope of a link-local address.

        Raises OSError: ENETUNREACH or the error of a rejecting route, EADDRNOTAVAIL (address not
        ours, no port left), EADDRINUSE, ENOBUFS.
        """
        binding = self._bind(local.ip or any_address(remote.ip), None, device)
        dst, dport = destination(binding, remote.ip), remote.port
        device = device if device and needs_scope(dst) else binding.device
        try:
            source = connected_source(self._ns, binding.ip, dst, device)
        except OSError:
            for tap in self.taps:
                tap.unroutable(TCP, dst, dport)
            raise
        if len(self._connections) >= MAX_CONNECTIONS:
            raise linux.error(linux.ENOBUFS)
        port = local.port
        if not port:
            free = pick_port(
                self._rng,
                self.settings,
                lambda candidate: (
                    self._is_in_use((source, candidate, dst, dport))
                    or self._listener_of((source, candidate, 0, 0)) is not None
                ),
            )
            if free is None:
                raise linux.error(linux.EADDRNOTAVAIL)
            port = free
        key = (source, port, dst, dport)
        old = self._connections.get(key)
        is_probe = iss is not None
        if old is not None:
            if old.state is not TIME_WAIT:
                raise linux.error(linux.EADDRINUSE)
            if iss is None:
                iss = (old.snd.nxt + TIME_WAIT_REUSE_GAP) & SEQ_MASK
            self._forget(old)
        if is_probe:
            with self._ns.without_path_mtus(remote.ip):
                connection = self._new_connection(key, iss, device)
        else:
            connection = self._new_connection(key, iss, device)
        connection.version = binding.version
        self.mib["TcpActiveOpens"] += 1
        if self.observer is not None:
            connection.observer = self.observer.connecting(dst, dport, connection.snd.una)
        connection.connect()
        return connection

    def _is_in_use(self, key: Key) -> bool:
        """True if a connection has this key, unless tcp_tw_reuse frees it (tcp_twsk_unique)."""
        old = self._connections.get(key)
        if old is None:
            return False
        mode = self.settings.tw_reuse
        if not mode or (mode == 2 and not self._ns.is_local(key[2])):
            return True
        return old.time_wait_age(self._clock()) < TIME_WAIT_REUSE_DELAY_S

    def udp_bind(
        self,
        ip: int = 0,
        port: int = 0,
        remote: Endpoint | None = None,
        *,
        reuse_address: bool = False,
        v6only: bool | None = None,
        device: str = "",
    ) -> UdpSocket:
        """Open a UDP socket, with addresses as in ``tcp_listen``; see ``UdpSockets.bind``."""
        binding = self._bind(ip or any_address(remote.ip if remote else 0), v6only, device)
        self.reclaim(port, "udp")
        return self._udp.bind(binding, port, remote, device, reuse_address=reuse_address)

    def ping_open(self, source: int = 0, device: str = "") -> PingSocket:
        """Open an ICMP echo socket; see ``PingSockets.open``."""
        return self._ping.open(self._bind(source, False, device))

    # -- what the C library asks -----------------------------------------------------------------

    def device_index(self, name: str) -> int:
        """Return the index of a device; 0 if it does not exist (if_nametoindex)."""
        device = self._ns.devices.get(name)
        return 0 if device is None else device.index

    def device_of_zone(self, zone: str) -> str:
        """Return the device that a name or a decimal index denotes; "" if there is none."""
        devices = self._ns.devices
        if zone in devices:
            return zone
        return next((name for name, each in devices.items() if str(each.index) == zone), "")

    def has_ipv6(self) -> bool:
        """Return True if a device other than lo has an IPv6 address (AI_ADDRCONFIG)."""
        return any(each.dev != "lo" for each in self._ns.addrs(6))

    def addresses(self) -> list[int]:
        """Return the addresses in the order of devices (getifaddrs); see ``has_ipv6``."""
        found = [*self._ns.addrs(), *(self._ns.addrs(6) if self.has_ipv6() else ())]
        return [each.ip for each in sorted(found, key=lambda each: self.device_index(each.dev))]

    def source_address(self, dst: int) -> int | None:
        """Return the address from which a socket would send to ``dst``; None without a route."""
        return self._ns.source_address(dst)

    # -- what arrives --------------------------------------------------------------------------

    def deliver(self, packet: Packet) -> Drop | None:
        """Take a TCP or UDP packet addressed to this namespace."""
        if packet.proto != 6:
            return self._udp.deliver(packet)
        self._segments_in += 1
        segment = parse_segment(
            packet.data, packet.header_len, packet.src, packet.dst, packet.gso_size
        )
        if segment is None:
            self.mib["TcpInCsumErrors"] += 1
            return Drop(DropReason.BAD_CHECKSUM, "TCP")
        key = (packet.dst, packet.dport, packet.src, packet.sport)
        connection = self._connections.get(key)
        if connection is None:
            for listener in self.raw_listeners:
                listener(packet)
            return self._deliver_to_listener(key, segment, None, scope_of(packet))
        if connection.blackhole is not None:
            is_syn = segment.flags & (SYN | ACK | RST) == SYN
            if not is_syn or segment.seq == connection.initial_sequence()[1]:
                return SILENT_RESET
            connection.blackhole = None  # a new connection has its ports
        state = connection.state
        if state is not ESTABLISHED:
            if state is SYN_RECEIVED:
                return self._deliver_to_half_open(key, connection, segment)
            if state is CLOSED and segment.flags & ACK:
                # It has just ended, and stays in the table until its last segments are sent.
                return self._deliver_to_listener(key, segment, None, scope_of(packet))
            if state is TIME_WAIT and segment.flags & (SYN | ACK | RST) == SYN:
                # RFC 9293 section 3.10.7.4: a new connection's number must be beyond the old one's.
                ahead = (segment.seq - connection.rcv.next) & SEQ_MASK
                if ahead < 0x80000000 and self._listener_of(key) is not None:
                    iss = (connection.snd.nxt + TIME_WAIT_REUSE_GAP) & SEQ_MASK
                    self._forget(connection)
                    return self._deliver_to_listener(key, segment, iss, scope_of(packet))
        if packet.src in self.progress_at:
            before, now = (connection.snd.una, connection.rcv.next), self._clock()
            connection.receive_segment(segment, now=now)
            if before != (connection.snd.una, connection.rcv.next):
                self.progress_at[packet.src] = now
        else:
            connection.receive_segment(segment, now=self._clock())
        self._touch(connection)
        return None

    def wants(self, packet: Packet) -> bool:
        """True if a socket here takes a TCP or UDP packet: a connection, listener or UDP socket.

        A listener wants only the first segment of a connection: later ones are another program's.
        """
        if packet.proto != 6:
            return self._udp.wants(packet)
        key = (packet.dst, packet.dport, packet.src, packet.sport)
        if key in self._connections:
            return True
        is_first = tcp.flags_of(packet.data, packet.header_len) & (SYN | ACK | RST) == SYN
        listener = self._listener_of(key)
        if listener is None or is_first or listener.cookie_at is None:
            return is_first and listener is not None
        segment = parse_segment(
            packet.data, packet.header_len, packet.src, packet.dst, packet.gso_size
        )
        return segment is not None and self._syn_of_cookie(key, listener, segment) is not None

    def icmp_error(self, packet: Packet) -> None:
        """Deliver an ICMP error to the socket whose packet it quotes."""
        quoted = packet.quoted()
        if quoted is None or quoted.payload_len < 8:
            return
        for listener in self.raw_listeners:
            listener(packet)
        icmp_type, code = icmpv4.type_and_code(packet.data, packet.header_len)
        family = family_of(packet.src)
        mtu = family.next_hop_mtu(packet.data, packet.header_len) or 0
        src, dst, sport, dport = quoted.src, quoted.dst, quoted.sport, quoted.dport
        match quoted.proto:
            case 6:
                connection = self._connections.get((src, sport, dst, dport))
                if connection is not None:
                    seq = tcp.seq_of(quoted.data, quoted.header_len)
                    connection.receive_icmp(icmp_type, code, mtu, seq)
                    self._touch(connection)
            case 17:
                local, remote = Endpoint(src, sport), Endpoint(dst, dport)
                self._udp.icmp_error(IcmpReport(icmp_type, code, packet.src, local, remote, mtu))
            case proto if proto == family.icmp_proto:
                self._ping.icmp_error(packet, icmp_type, code, mtu, quoted)

    def icmp_echo_reply(self, packet: Packet) -> None:
        """An ICMP echo reply arrived."""
        self._ping.echo_reply(packet)

    # -- closing -------------------------------------------------------------------------------

    def remove_listener(self, listener: TcpListener) -> None:
        """Stop a listener; unaccepted connections are reset."""
        if self._listeners.get(listener.local) is not listener:
            return
        del self._listeners[listener.local]
        listener.forget_notify()
        for key in [key for key, parent in self._syn_queue.items() if parent is listener]:
            self._connections[key].abort()
        for connection in listener.accept_queue:
            connection.abort()
        listener.accept_queue.clear()

    def close(self, error: int = linux.ENETDOWN) -> None:
        """End every socket with ``error`` because the namespace is deleted; nothing is sent."""
        for listener in list(self._listeners.values()):
            self.remove_listener(listener)
        for connection in list(self._connections.values()):
            connection.abort(error)
            self._forget(connection)
        for sock in self._udp.all():
            sock.error = error
            sock.notify()
            sock.close()
        self._ready.clear()
        self._replies.clear()
        self._heap.clear()

    def tcp_connections(self) -> list[TcpConnection]:
        """Return the connections in all states."""
        return list(self._connections.values())

    def established(self) -> dict[Key, TcpConnection]:
        """Return the TCP connections that have completed their handshake and are not closed."""
        opening = (SYN_SENT, SYN_RECEIVED, TIME_WAIT, CLOSED)
        return {key: each for key, each in self._connections.items() if each.state not in opening}

    def half_open(self) -> dict[Key, TcpConnection]:
        """Return the TCP connections that wait for the last ACK of their handshake."""
        return {key: each for key, each in self._connections.items() if each.state is SYN_RECEIVED}

    def reset_connections(self) -> None:
        """Reset the TCP connections of killed programs; those that they have closed continue."""
        for connection in list(self._connections.values()):
            if not connection.orphan:
                if connection.observer is not None:
                    connection.observer.closed()
                connection.abort(linux.ECONNRESET)

    def confirm_neighbour(self, ip: int) -> None:
        """Record that a peer responds, as MSG_CONFIRM does; a neighbour then needs no ARP probe."""
        if ip in self.progress_at:
            self.progress_at[ip] = self._clock()

    def forget_host(self, ip: int, died_at: float) -> None:
        """Reset the TCP connections with a host that died at a time of the clock.

        Those that are only being opened stay: their next SYN reaches it when it is back.
        """
        for connection in list(self._connections.values()):
            if (
                connection.remote.ip == ip
                and connection.opened_at < died_at
                and connection.state is not SYN_SENT
            ):
                connection.abort(linux.ECONNRESET)

    # -- snapshots -----------------------------------------------------------------------------

    def owner_of(
        self, proto: int, src: int, dst: int, sport: int, dport: int
    ) -> tuple[int, int] | None:
        """Return the user and group of the socket that is sending a packet; None without one.

        For ICMP, ``dport`` is type << 8 | code.  A node's daemons run as root.
        """
        if proto == tcp.PROTO:
            key = (src, sport, dst, dport)
            connection = self._connections.get(key)
            if connection is None or connection.state is TIME_WAIT:
                return None
            # Until it is accepted, a connection belongs to its listener.
            listener = self._listener_of(key)
            owner = connection.owner or (listener.owner if listener is not None else None)
        elif (proto, dport >> 8) == (family_of(dst).icmp_proto, family_of(dst).echo_request):
            owner = CURRENT_OWNER.get()
        elif proto == UDP and (sock := self._udp.find(Endpoint(src, sport), Endpoint(dst, dport))):
            owner = sock.owner or CURRENT_OWNER.get()
        else:
            return None
        return (0, 0) if owner is None else (owner.uid, owner.gid)

    def has_owner(self, proto: int, src: int, dst: int, sport: int, dport: int) -> bool:
        """Return whether a TCP or UDP packet's socket is a command's or a container's."""
        if proto == UDP:
            sock = self._udp.find(Endpoint(src, sport), Endpoint(dst, dport))
            return sock is not None and sock.owner is not None
        key = (src, sport, dst, dport)
        sockets = (self._connections.get(key), self._listener_of(key)) if proto == tcp.PROTO else ()
        return any(each is not None and each.owner not in (None, SERVER_CLIENT) for each in sockets)

    def is_of_probe(self, proto: int, src: int, dst: int, sport: int, dport: int) -> bool | None:
        """Return whether a client's socket is an exec probe's, or None if there is no socket."""
        sock: UdpSocket | TcpConnection | None = None
        if proto == UDP:
            sock = self._udp.find(Endpoint(src, sport), Endpoint(dst, dport))
        elif proto == tcp.PROTO:
            sock = self._connections.get((src, sport, dst, dport))
        if sock is None:
            return None
        # A connection gets its owner after it has sent its first SYN.
        return is_in_probe() if sock.owner is None else sock.owner.is_probe

    def counters(self) -> dict[str, int]:
        """Return ``mib`` and the counters of every segment and datagram."""
        counts = defaultdict(int, self.mib)
        counts["TcpRetransSegs"] += counts["TcpExtTCPSynRetrans"]
        counts["TcpRetransSegs"] += sum(c.snd.retransmits for c in self._connections.values())
        counts["TcpInSegs"] = self._segments_in
        counts["TcpOutSegs"] = self._segments_out - counts["TcpRetransSegs"]
        counts["UdpInDatagrams"] = self._udp.received
        counts["UdpOutDatagrams"] = self._udp.sent
        counts["IcmpMsgOutType8"] = self._ping.sent
        return counts

    def listening(self) -> list[Endpoint]:
        """The addresses of the TCP listeners and the unconnected UDP sockets."""
        found = [listener.local for listener in self._listeners.values()]
        return found + [sock.local for sock in self._udp.all() if not sock.remote]

    def sockets(self) -> tuple[SocketInfo, ...]:
        """Every socket: UDP by port, TCP listeners, then connections in order of creation."""
        rows = [
            SocketInfo(
                "udp",
                TcpInfo(
                    ESTABLISHED if sock.remote else CLOSED,
                    *(sock.receive_queue, 0, sock.local, sock.remote or _no_peer(sock.local)),
                    *(0, 0.0, 0),
                ),
                sock,
            )
            for sock in self._udp.all()
        ]
        for listener in self._listeners.values():
            queue, local = len(listener.accept_queue), listener.local
            info = TcpInfo(LISTEN, queue, listener.backlog, local, _no_peer(local), 0, 0.0, 0)
            rows.append(SocketInfo("tcp", info, listener))
        rows += [
            SocketInfo("tcp", connection.info(), connection)
            for connection in self._connections.values()
            if connection.state is not CLOSED  # ended, about to be forgotten
        ]
        return tuple(rows)


def _no_peer(local: Endpoint) -> Endpoint:
    return Endpoint(any_address(local.ip), 0)
