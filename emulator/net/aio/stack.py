"""asyncio over one namespace's emulated stack: what a pod's program uses as its network.

``StackNetwork(ns)`` has ``create_connection``, ``create_server``, ``open_connection``,
``start_server``, ``create_datagram_endpoint``, ``ping`` and ``getaddrinfo``, with real Transports
and Linux's OSErrors.  ``stack_connector.py`` and ``stack_http.py`` put aiohttp on it.
"""

from __future__ import annotations

import asyncio
import contextvars
import copy
import socket
from collections import deque
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from podwire.emulator.base import linux
from podwire.emulator.base.owner import CURRENT_OWNER
from podwire.emulator.net.addr import V6, address_or_none, format_ip
from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork, of_family, start_tls
from podwire.emulator.net.aio.descriptors import Descriptors
from podwire.emulator.net.aio.stack_listener import StackServer as StackServer
from podwire.emulator.net.aio.stack_transport import (
    DelayedPumps,
    Pumps,
    StackDatagramTransport,
    StackTransport,
    address_of,
    scoped_endpoint_of,
    scoped_ip_of,
)
from podwire.emulator.net.stack.sock.credentials import ROOT_CREDENTIALS, check_bind, check_ping
from podwire.emulator.net.stack.sock.tcp_output import nothing
from podwire.emulator.net.stack.sock.tcp_state import State

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from podwire.emulator.net.stack.sock.call_log import CallLog, CallRecord
    from podwire.emulator.net.stack.sock.listener import TcpListener
    from podwire.emulator.net.stack.sock.ping import EchoResponse, PingSocket
    from podwire.emulator.net.stack.sock.table import SocketTable
    from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection
    from podwire.emulator.net.stack.sock.udp import UdpSocket

    Resolver = Callable[[str], Awaitable[Sequence[str]]]


PING_PAYLOAD: Final = bytes(range(8, 64))  # 56 bytes, as ping(8) fills them


class StackNamespace(Protocol):
    """What a StackNetwork needs of a network namespace."""

    @property
    def sockets(self) -> SocketTable: ...


class PingResult(NamedTuple):
    """The answer to an echo request, and the round-trip time in seconds."""

    answer: EchoResponse
    rtt_s: float

    @property
    def ok(self) -> bool:
        """True for an echo reply, False for an ICMP error."""
        return self.answer.is_reply


def _connect_error(connection: TcpConnection) -> OSError:
    number = connection.error or linux.ECONNABORTED
    return linux.error(number, f"Connect call failed {address_of(connection.remote)}")


class StackPing:
    """An ICMP echo socket with an awaitable ``receive``; several requests may be in flight."""

    def __init__(self, sock: PingSocket, sockets: SocketTable) -> None:
        self._sockets = sockets
        self._socket = sock
        self.ident = sock.ident
        self._arrived = asyncio.Event()
        self._now = asyncio.get_running_loop().time
        # When each answer in the socket's queue came.
        self._stamps: deque[float] = deque()
        # How long the last received response had waited in that queue.  It does not count in the
        # round-trip time, as with SO_TIMESTAMP.
        self.waited_s = 0.0
        sock.notify = self._note_arrival

    def _note_arrival(self) -> None:
        self._stamps.append(self._now())
        self._arrived.set()

    def __enter__(self) -> StackPing:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    def send(
        self,
        dst: str,
        seq: int,
        data: bytes = PING_PAYLOAD,
        *,
        ttl: int = 0,
        dont_fragment: bool = True,
        split: bool = True,
    ) -> None:
        """Send an echo request to a literal address; raises OSError as sendto(2) would."""
        ip, device = scoped_ip_of(dst, self._sockets)
        self._socket.send(
            ip, seq, data, ttl=ttl, dont_fragment=dont_fragment, split=split, device=device
        )

    async def receive(self) -> EchoResponse:
        """Wait for the next reply or ICMP error."""
        while (answer := self._socket.receive()) is None:
            self._arrived.clear()
            await self._arrived.wait()
        self.waited_s = self._now() - self._stamps.popleft()
        return answer

    def close(self) -> None:
        """Free the identifier."""
        self._socket.close()


class StackNetwork(AsyncioNetwork):
    """The sockets of one namespace, with the interface that asyncio has for those of the host.

    ``hosts`` is its /etc/hosts (name → addresses); ``resolver`` is asked for other names and gives
    their addresses, or raises OSError.  A link-local address has its device after ``%``.
    """

    def __init__(
        self,
        ns: StackNamespace,
        loop: asyncio.AbstractEventLoop | None = None,
        *,
        hosts: Mapping[str, Sequence[str]] | None = None,
        resolver: Resolver | None = None,
    ) -> None:
        self._table = ns.sockets
        self.credentials = ROOT_CREDENTIALS
        self._loop = loop or asyncio.get_running_loop()
        pumps = DelayedPumps if hasattr(self._loop, "jitter") else Pumps
        self._pumps = pumps(self._loop, self._table)
        self.descriptors = Descriptors()
        self.transport_type = StackTransport
        self.hosts = {"localhost": ["127.0.0.1", "::1"], **(hosts or {})}
        self.resolver = resolver
        # The first sequence number of its connections, by which a trace recognizes its own.
        self.iss: int | None = None
        # Records outgoing connections and their results; None outside containers.
        self.call_log: CallLog | None = None

    def with_resolver(self, make: Callable[[StackNetwork], Resolver]) -> StackNetwork:
        """The same sockets with another resolver, which asks over them."""
        found = copy.copy(self)
        found.resolver = make(self)
        return found

    def with_own_descriptors(self) -> StackNetwork:
        """Return the same network for programs whose sockets are closed when they exit."""
        found = copy.copy(self)
        found.descriptors = Descriptors()
        return found

    @property
    def sockets(self) -> SocketTable:
        """The socket table below, for what asyncio has no interface for."""
        return self._table

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    async def getaddrinfo(self, host: str, *, family: int = 0) -> list[str]:
        """Return the addresses of a name or literal, best first; socket.gaierror if it has none."""
        text, percent, zone = host.partition("%") if ":" in host else (host, "", "")
        if (ip := address_or_none(text)) is not None:
            if family not in (0, socket.AF_INET6 if ":" in text else socket.AF_INET):
                raise socket.gaierror(
                    linux.EAI_ADDRFAMILY, "Address family for hostname not supported"
                )
            if not percent or self._table.device_of_zone(zone):
                return [f"{format_ip(ip)}{percent}{zone}"]
        else:
            found = of_family(self.hosts.get(host, ()), family)
            if not found and self.resolver is not None:
                found = of_family(await self.resolver(host), family)
            if found:
                return self.sort_addresses(found, getattr(self.resolver, "libc", "go"))
        raise socket.gaierror(linux.EAI_NONAME, "Name or service not known")

    def addresses(self) -> tuple[str, ...]:
        """Return the addresses by device, loopback first; ::1 only if the namespace has IPv6."""
        return tuple(map(format_ip, self._table.addresses()))

    def sort_addresses(self, addresses: Sequence[str], libc: str) -> list[str]:
        """Order addresses as ``glibc``, ``musl`` or ``go`` does.

        A namespace without IPv6 prefers IPv4 addresses and omits the others (AI_ADDRCONFIG).
        """
        ipv4 = of_family(addresses, socket.AF_INET)
        if ipv4 and (len(ipv4) == len(addresses) or not self._table.has_ipv6()):
            return ipv4
        from podwire.emulator.net.aio.address_order import sort_addresses

        return sort_addresses(addresses, self._table.source_address, libc)

    async def _endpoints(self, address: tuple[Any, ...], family: int) -> list[tuple[Endpoint, str]]:
        """Resolve a socket address into endpoints, each with its scope."""
        host, *rest = address
        host = host or ("::" if family == socket.AF_INET6 else "0.0.0.0")
        found = await self.getaddrinfo(host, family=family)
        return [scoped_endpoint_of((each, *rest), self._table) for each in found]

    async def _pairs(
        self, local: tuple[Any, ...] | None, remote: tuple[Any, ...], family: int
    ) -> list[tuple[Endpoint, Endpoint, str]]:
        """Return each remote endpoint after a local one of its family, and the scope."""
        bound = await self._endpoints(local, family) if local and local[0] else []
        unbound = [scoped_endpoint_of(("", local[1] if local else 0), self._table)]
        pairs = []
        for far, device in await self._endpoints(remote, family):
            same = [each for each in bound if (each[0].ip >= V6) == (far.ip >= V6)]
            near, own_device = (same or bound or unbound)[0]
            pairs.append((near, far, device or own_device))
        return pairs

    # -- TCP -----------------------------------------------------------------------------------

    def set_min_rto(self, port: int, seconds: float) -> None:
        """Set the minimum retransmission timeout of new TCP connections from or to a port.

        It also delays their ACKs, so both ends must set it.
        """
        self._table.min_rto_s[port] = seconds

    async def create_connection[P: asyncio.BaseProtocol](
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        family: int = 0,
        local_addr: tuple[str, int] | None = None,
        ssl: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.Transport, P]:
        """Connect and return ``(transport, protocol)``, over TLS if ``ssl`` is a context.

        Tries each address of the name in turn.  Raises the OSError of Linux: refused, timed out,
        no route to host, network unreachable; socket.gaierror for an unknown name.
        """
        failure: OSError | None = None
        for local, remote, device in await self._pairs(local_addr, (host, port), family):
            try:
                transport, protocol = await self._connect(
                    factory if ssl is None else asyncio.Protocol, remote, local, device
                )
                break
            except OSError as error:
                failure = error
        else:
            assert failure is not None
            raise failure
        if ssl is None:
            return transport, protocol  # type: ignore[return-value]
        return await start_tls(transport, factory(), ssl, server_hostname or host)

    async def _connect(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        remote: Endpoint,
        local: Endpoint,
        device: str,
    ) -> tuple[StackTransport, asyncio.BaseProtocol]:
        call = self.call_log.begin(remote) if self.call_log else None
        connection = self._table.tcp_connect(remote, local, iss=self.iss, device=device)
        changed = self._loop.create_future()

        def notify() -> None:
            if not changed.done():
                changed.set_result(None)

        connection.notify = notify
        connection.owner = CURRENT_OWNER.get()
        if call is not None:
            call.is_pending = True
        try:
            await changed
        except asyncio.CancelledError:
            connection.abort()
            raise
        finally:
            self._end_call(call, connection)
        if connection.state is State.CLOSED:
            raise _connect_error(connection)
        protocol = factory()
        transport = self.transport_type(self._pumps, connection, protocol)
        self.descriptors.add(transport)
        transport.start()
        try:
            await asyncio.sleep(0)  # connection_made runs before we return, as in asyncio
        except asyncio.CancelledError:
            transport.close()
            raise
        return transport, protocol

    def adopt(self, connection: TcpConnection) -> StackTransport:
        """Return a transport for a restored connection; give it a protocol before the next turn."""
        transport = StackTransport(self._pumps, connection, asyncio.Protocol())
        self.descriptors.add(transport)
        transport.start_now()
        return transport

    def _end_call(self, call: CallRecord | None, connection: TcpConnection) -> None:
        """Record the result of a handshake."""
        if call is None or self.call_log is None:
            return
        if connection.state is State.CLOSED:
            self.call_log.fail(call)
        else:
            call.succeed()

    def start_connection(
        self, remote: Endpoint, protocol: asyncio.Protocol, failed: Callable[[OSError], None]
    ) -> Callable[[], object]:
        """Connect without a task: the loop calls ``connection_made`` or ``failed``.

        The result cancels the attempt.
        """
        call = self.call_log.begin(remote) if self.call_log else None
        try:
            connection = self._table.tcp_connect(remote)
        except OSError as error:
            return self._loop.call_soon(failed, error).cancel

        def finish() -> None:
            self._end_call(call, connection)
            if connection.state is not State.CLOSED:
                transport = self.transport_type(self._pumps, connection, protocol)
                self.descriptors.add(transport)
                transport.start_now()
            elif not connection.orphan:
                failed(_connect_error(connection))

        def notify() -> None:
            connection.notify = nothing
            self._loop.call_soon(finish, context=context)

        def cancel() -> None:
            connection.abort()
            connection.close(now=self._loop.time())

        context = contextvars.copy_context()
        connection.notify = notify
        connection.owner = CURRENT_OWNER.get()
        return cancel

    async def create_server(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str | None,
        port: int,
        *,
        family: int = 0,
        backlog: int = 100,
        v6only: bool | None = None,
    ) -> StackServer:
        """Listen at ``port`` (0 is a free one) of each address of ``host``.

        None or "" is 0.0.0.0 and ``::``, with a socket for each.  ``::`` also accepts IPv4, from
        peers such as ``::ffff:10.2.1.3``, unless ``v6only`` (default: net.ipv6.bindv6only).
        Raises OSError EADDRINUSE or EADDRNOTAVAIL with asyncio's text.
        """
        if host:
            endpoints = await self._endpoints((host, port), family)
        else:
            wildcards, v6only = of_family(("0.0.0.0", "::"), family), True
            endpoints = [scoped_endpoint_of((each, port), self._table) for each in wildcards]
        listeners: list[TcpListener] = []
        for local, device in dict.fromkeys(endpoints):
            try:
                check_bind(self._table.settings, self.credentials, port)
                listeners.append(
                    self._table.tcp_listen(local.ip, port, backlog, v6only=v6only, device=device)
                )
            except OSError as error:
                for listener in listeners:
                    listener.close()
                text = f"error while attempting to bind on address {address_of(local)}: "
                raise linux.error(
                    linux.errno_of(error), text + str(error.strerror).lower()
                ) from None
            port = listeners[0].local.port
        return StackServer(self._pumps, self.descriptors, listeners, factory, self.transport_type)

    def listen(
        self, port: int, backlog: int, ip: int = 0, *, v6only: bool | None = None
    ) -> TcpListener:
        """Listen at an address (0 is any of IPv4); connections wait until ``serve`` is called."""
        check_bind(self._table.settings, self.credentials, port)
        return self._table.tcp_listen(ip, port, backlog, v6only=v6only)

    def serve(
        self, listener: TcpListener, factory: Callable[[], asyncio.BaseProtocol], port: int
    ) -> StackServer:
        """Serve the connections of a listener, which has this port."""
        return StackServer(self._pumps, self.descriptors, [listener], factory, self.transport_type)

    # -- UDP -----------------------------------------------------------------------------------

    async def create_datagram_endpoint[D: asyncio.DatagramProtocol](
        self,
        factory: Callable[[], D],
        local_addr: tuple[str, int] | None = None,
        remote_addr: tuple[str, int] | None = None,
        *,
        family: int = 0,
        reuse_address: bool = False,
        v6only: bool | None = None,
    ) -> tuple[StackDatagramTransport, D]:
        """As loop.create_datagram_endpoint; ``v6only`` is that of ``create_server``."""
        remote = None
        if remote_addr is None:
            local, device = (await self._endpoints(local_addr or ("", 0), family))[0]
        else:
            local, remote, device = (await self._pairs(local_addr, remote_addr, family))[0]
        check_bind(self._table.settings, self.credentials, local.port)
        sock = self._table.udp_bind(
            *local, remote, reuse_address=reuse_address, v6only=v6only, device=device
        )
        protocol = factory()
        transport = self._datagram_transport(sock, protocol)
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            transport.close()
            raise
        return transport, protocol

    def serve_datagrams(
        self, protocol: asyncio.DatagramProtocol, ip: int, port: int
    ) -> StackDatagramTransport:
        """Bind a UDP socket without waiting for its ``connection_made``."""
        check_bind(self._table.settings, self.credentials, port)
        return self._datagram_transport(self._table.udp_bind(ip, port), protocol)

    def _datagram_transport(
        self, sock: UdpSocket, protocol: asyncio.DatagramProtocol
    ) -> StackDatagramTransport:
        sock.owner = CURRENT_OWNER.get()
        transport = StackDatagramTransport(self._loop, self._table, sock, protocol)
        self.descriptors.add(transport)
        return transport

    # -- ICMP ----------------------------------------------------------------------------------

    def open_ping(self, source: str = "") -> StackPing:
        """Open an ICMP echo socket; a context manager."""
        check_ping(self._table.settings, self.credentials)
        return StackPing(self._table.ping_open(*scoped_ip_of(source, self._table)), self._table)

    async def ping(
        self,
        dst: str,
        *,
        seq: int = 1,
        data: bytes = PING_PAYLOAD,
        ttl: int = 0,
        timeout: float = 1.0,
        dont_fragment: bool = True,
        source: str = "",
    ) -> PingResult | None:
        """Send one echo request and return its reply, or None after ``timeout`` seconds.

        A ``ttl`` of 0 is ``net.ipv4.ip_default_ttl``, by default 64.
        Raises OSError where sendto(2) would (no route, prohibited) and socket.gaierror.
        """
        address = (await self.getaddrinfo(dst))[0]
        with self.open_ping(source) as sock:
            began = self._loop.time()
            sock.send(address, seq, data, ttl=ttl, dont_fragment=dont_fragment)
            try:
                async with asyncio.timeout(timeout):
                    answer = await sock.receive()
            except TimeoutError:
                return None
            return PingResult(answer, self._loop.time() - sock.waited_s - began)
