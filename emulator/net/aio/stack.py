"""asyncio over one namespace's emulated stack: what a pod's program uses as its network.

``StackNetwork(ns)`` has ``create_connection``, ``create_server``, ``open_connection``,
``start_server``, ``create_datagram_endpoint``, ``ping`` and ``getaddrinfo``, with real Transports
and Linux's OSErrors.  ``stack_http.py`` puts aiohttp on it.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copy
import errno
import socket
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, TypeVar

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.owner import CURRENT_OWNER
from podwire.emulator.base.usage import current_usage
from podwire.emulator.net.addr import IP_MAX, LOOPBACK6, V6, format_ip, parse_address
from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork, start_tls
from podwire.emulator.net.aio.stack_transport import (
    Pumps,
    StackDatagramTransport,
    StackTransport,
    address_of,
    endpoint_of,
    error_of,
    ip_of,
)
from podwire.emulator.net.stack.sock.credentials import ROOT_CREDENTIALS, check_bind, check_ping
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.stack.sock.tcp_output import nothing
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.net.wire.icmpv4 import ECHO_REPLY

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from podwire.emulator.net.stack.sock.listener import TcpListener
    from podwire.emulator.net.stack.sock.ping import EchoResponse, PingSocket
    from podwire.emulator.net.stack.sock.table import SocketTable
    from podwire.emulator.net.stack.sock.tcp import TcpConnection

    Resolver = Callable[[str], Awaitable[Sequence[str]]]

P = TypeVar("P", bound=asyncio.BaseProtocol)
D = TypeVar("D", bound=asyncio.DatagramProtocol)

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
        return self.answer.icmp_type == ECHO_REPLY


class StackServer(asyncio.AbstractServer):
    """A listening socket that makes a transport and a protocol of each connection."""

    def __init__(
        self,
        pumps: Pumps,
        listener: TcpListener,
        factory: Callable[[], asyncio.BaseProtocol],
    ) -> None:
        self._loop = pumps.loop
        self._pumps = pumps
        self._listener: TcpListener | None = listener
        self._factory = factory
        self._scheduled = False
        self._transports: dict[StackTransport, None] = {}
        self._closed = pumps.loop.create_future()
        # Connections belong to the program that listens, and not to who sends it packets.
        self._context = contextvars.copy_context()
        self.address = address_of(listener.local)
        # asyncio's servers have their sockets here; there are none, see ``address``.
        self.sockets: tuple[socket.socket, ...] = ()
        listener.notify = self._wake
        listener.owner = self._owner = CURRENT_OWNER.get()
        if listener.accept_queue:
            self._wake()

    def _wake(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._accept, context=self._context)

    def _accept(self) -> None:
        self._scheduled = False
        if (usage := current_usage()) is not None and usage.is_frozen:
            self._scheduled = True
            usage.hold(lambda: self._loop.call_soon(self._accept, context=self._context))
            return
        # At most ``backlog`` connections in one iteration of the loop, as asyncio's server does.
        for _ in range(self._listener.backlog if self._listener is not None else 0):
            connection = self._listener.accept() if self._listener is not None else None
            if connection is None:
                return
            connection.owner = self._owner
            transport = StackTransport(self._pumps, connection, self._factory(), self)
            self._transports[transport] = None
            transport.start()
        if self._listener is not None and self._listener.accept_queue:
            self._wake()

    def _detach(self, transport: StackTransport) -> None:
        self._transports.pop(transport, None)
        self._check_closed()

    def _check_closed(self) -> None:
        if self._listener is None and not self._transports and not self._closed.done():
            self._closed.set_result(None)

    def accept_ipv6(self, accepts: bool) -> None:
        """Decide whether a server on all addresses can be reached at ::1."""
        if self._listener is not None:
            self._listener.dual_stack = accepts

    def get_loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    def is_serving(self) -> bool:
        return self._listener is not None

    def close(self) -> None:
        """Stop listening; connections already accepted stay open."""
        if self._listener is not None:
            self._listener.close()
            self._listener = None
            self._check_closed()

    def abort_clients(self) -> None:
        """Reset the connections that were accepted."""
        for transport in [*self._transports]:
            transport.abort()

    async def start_serving(self) -> None:
        """A server listens from its creation on: nothing is left to do."""

    async def serve_forever(self) -> None:
        """Serve until cancelled, then close."""
        try:
            await self._loop.create_future()
        finally:
            self.close()

    async def wait_closed(self) -> None:
        """Wait until the server and every connection it accepted are closed."""
        await asyncio.shield(self._closed)


def _connect_error(connection: TcpConnection) -> OSError:
    number = connection.error or errno.ECONNABORTED
    return error_of(number, f"Connect call failed {address_of(connection.remote)}")


class StackPing:
    """An ICMP echo socket with an awaitable ``receive``; several requests may be in flight."""

    def __init__(self, sock: PingSocket) -> None:
        self._socket = sock
        self.ident = sock.ident
        self._arrived = asyncio.Event()
        self._now = asyncio.get_running_loop().time
        # When each answer in the socket's queue came.
        self._stamps: deque[float] = deque()
        # How long the last one that was received had been there: no part of a round trip, as for
        # programs that ask Linux for SO_TIMESTAMP.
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
        self._socket.send(ip_of(dst), seq, data, ttl=ttl, dont_fragment=dont_fragment, split=split)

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
    their addresses, or raises OSError.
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
        self._pumps = Pumps(self._loop)
        self.hosts = {"localhost": ["127.0.0.1"], **(hosts or {})}
        self.resolver = resolver

    def with_resolver(self, make: Callable[[StackNetwork], Resolver]) -> StackNetwork:
        """The same sockets with another resolver, which asks over them."""
        found = copy.copy(self)
        found.resolver = make(self)
        return found

    @property
    def sockets(self) -> SocketTable:
        """The socket table below, for what asyncio has no interface for."""
        return self._table

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    async def getaddrinfo(self, host: str) -> list[str]:
        """Return the addresses of a name or literal; socket.gaierror if it has none."""
        with contextlib.suppress(UsageError):
            if (ip := parse_address(host)) <= IP_MAX or ip in (V6, LOOPBACK6):
                return [format_ip(ip)]
        known = self.hosts.get(host)
        if known:
            return list(known)
        if self.resolver is not None:
            found = await self.resolver(host)
            if found:
                return list(found)
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    async def _endpoint(self, host: str, port: int) -> Endpoint:
        return endpoint_of(((await self.getaddrinfo(host))[0], port))

    # -- TCP -----------------------------------------------------------------------------------

    def set_min_rto(self, port: int, seconds: float) -> None:
        """Let new TCP connections of a port retransmit and acknowledge later, as both ends must."""
        self._table.min_rto_s[port] = seconds

    async def create_connection(
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        local_addr: tuple[str, int] | None = None,
        ssl: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.Transport, P]:
        """Connect and return ``(transport, protocol)``, over TLS if ``ssl`` is a context.

        Tries each address of the name in turn.  Raises the OSError of Linux: refused, timed out,
        no route to host, network unreachable; socket.gaierror for an unknown name.
        """
        local = Endpoint(0, 0)
        if local_addr is not None:
            local = await self._endpoint(local_addr[0] or "0.0.0.0", local_addr[1])
        failure: OSError | None = None
        for address in await self.getaddrinfo(host):
            try:
                transport, protocol = await self._connect(
                    factory if ssl is None else asyncio.Protocol,
                    endpoint_of((address, port)),
                    local,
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
        self, factory: Callable[[], asyncio.BaseProtocol], remote: Endpoint, local: Endpoint
    ) -> tuple[StackTransport, asyncio.BaseProtocol]:
        connection = self._table.tcp_connect(remote, local)
        changed = self._loop.create_future()

        def notify() -> None:
            if not changed.done():
                changed.set_result(None)

        connection.notify = notify
        connection.owner = CURRENT_OWNER.get()
        try:
            await changed
        except asyncio.CancelledError:
            connection.abort()
            raise
        if connection.state is State.CLOSED:
            raise _connect_error(connection)
        protocol = factory()
        transport = StackTransport(self._pumps, connection, protocol)
        transport.start()
        await asyncio.sleep(0)  # connection_made runs before we return, as in asyncio
        return transport, protocol

    def start_connection(
        self, remote: Endpoint, protocol: asyncio.Protocol, failed: Callable[[OSError], None]
    ) -> Callable[[], object]:
        """Connect without a task: the loop calls ``connection_made`` or ``failed``.

        The result cancels the attempt.
        """
        try:
            connection = self._table.tcp_connect(remote)
        except OSError as error:
            return self._loop.call_soon(failed, error).cancel

        def finish() -> None:
            if connection.state is not State.CLOSED:
                StackTransport(self._pumps, connection, protocol).start_now()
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
        backlog: int = 100,
    ) -> StackServer:
        """Listen at ``host`` (None or "" is any, "::" includes ::1) and ``port`` (0 is a free one).

        Raises OSError EADDRINUSE or EADDRNOTAVAIL with asyncio's text.
        """
        local = await self._endpoint(host or "0.0.0.0", port)
        try:
            check_bind(self._table.settings, self.credentials, local.port)
            listener = self._table.tcp_listen(local.ip, local.port, backlog)
        except OSError as error:
            text = f"error while attempting to bind on address {address_of(local)}: "
            raise OSError(error.errno, text + str(error.strerror).lower()) from None
        listener.dual_stack = host == "::"
        return StackServer(self._pumps, listener, factory)

    def listen(self, port: int, backlog: int) -> TcpListener:
        """Listen at a port of all addresses: connections wait until ``serve`` is called."""
        check_bind(self._table.settings, self.credentials, port)
        return self._table.tcp_listen(0, port, backlog)

    def serve(
        self, listener: TcpListener, factory: Callable[[], asyncio.BaseProtocol], port: int
    ) -> StackServer:
        """Serve the connections of a listener, which has this port."""
        return StackServer(self._pumps, listener, factory)

    # -- UDP -----------------------------------------------------------------------------------

    async def create_datagram_endpoint(
        self,
        factory: Callable[[], D],
        local_addr: tuple[str, int] | None = None,
        remote_addr: tuple[str, int] | None = None,
        *,
        reuse_address: bool = False,
    ) -> tuple[StackDatagramTransport, D]:
        """As loop.create_datagram_endpoint."""
        local, remote = Endpoint(0, 0), None
        if local_addr is not None:
            local = await self._endpoint(local_addr[0] or "0.0.0.0", local_addr[1])
        if remote_addr is not None:
            remote = await self._endpoint(*remote_addr)
        check_bind(self._table.settings, self.credentials, local.port)
        sock = self._table.udp_bind(*local, remote, reuse_address=reuse_address)
        sock.owner = CURRENT_OWNER.get()
        sock.dual_stack = local_addr is not None and local_addr[0] == "::"
        protocol = factory()
        transport = StackDatagramTransport(self._loop, sock, protocol)
        await asyncio.sleep(0)
        return transport, protocol

    # -- ICMP ----------------------------------------------------------------------------------

    def open_ping(self, source: str = "") -> StackPing:
        """Open an ICMP echo socket; a context manager."""
        check_ping(self._table.settings, self.credentials)
        return StackPing(self._table.ping_open(ip_of(source)))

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
        """Send one echo request and return its answer, None if there was none in ``timeout`` s.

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
