"""asyncio over the sockets of a pod, for programs that run outside of the cluster's processes.

``RemoteNetwork`` has the interface of ``StackNetwork``: the same code runs on both.  The node's
side and the protocol are in ``socket_server.py``.
"""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket
from collections import deque
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast

from podwire.emulator.base import linux
from podwire.emulator.base.control_frames import request_frame
from podwire.emulator.base.control_methods import NodeUpgrade
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork, feed, start_tls
from podwire.emulator.net.aio.socket_frames import (
    END,
    Frame,
    FrameReader,
    Kind,
    data_frames,
    frame,
)

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable, Iterable

    Address = tuple[str, int]
    Bytes = bytes | bytearray | memoryview

P = TypeVar("P", bound=asyncio.BaseProtocol)
D = TypeVar("D", bound=asyncio.DatagramProtocol)


# The event loop of each listening socket and accepted connection, by its link's descriptor.
_SERVER_LINKS: Final[dict[int, asyncio.AbstractEventLoop]] = {}


def has_unread_requests(loop: asyncio.AbstractEventLoop) -> bool:
    """Whether connections or data wait for a server on ``loop``; any thread may call it."""
    poll = select.poll()
    for descriptor, owner in _SERVER_LINKS.copy().items():
        if owner is loop:
            poll.register(descriptor, select.POLLIN)
    return any(events & select.POLLIN for _, events in poll.poll(0))


class _Link(asyncio.Protocol):
    """The connection that represents one socket: an answer, then frames for its ``socket``."""

    def __init__(self) -> None:
        self.response: asyncio.Future[dict[str, Any]] = asyncio.get_running_loop().create_future()
        self.transport: asyncio.Transport
        self._socket: _Socket | None = None
        self._reader = FrameReader()
        self._frames: deque[Frame] = deque()
        self._is_paused = False
        self._is_lost = False
        self._descriptor = -1

    def watch_requests(self) -> None:
        """Include this link of a server in ``has_unread_requests``."""
        if not self._is_lost:
            self._descriptor = self.transport.get_extra_info("socket").fileno()
            _SERVER_LINKS[self._descriptor] = self.response.get_loop()

    def attach(self, sock: _Socket) -> None:
        """Pass all frames after the answer to ``sock``, from the loop's next iteration on."""
        self._socket = sock
        asyncio.get_running_loop().call_soon(self._deliver)

    def pause(self) -> None:
        """Keep what comes."""
        self._is_paused = True
        self.transport.pause_reading()

    def resume(self) -> None:
        """Resume in the loop's next iteration, as protocols expect."""
        self._is_paused = False
        self.transport.resume_reading()
        asyncio.get_running_loop().call_soon(self._deliver)

    def _deliver(self) -> None:
        sock = self._socket
        while sock is not None and self._frames and not self._is_paused:
            sock.frame_received(self._frames.popleft())
        if sock is not None and self._is_lost and not self._frames:
            self._socket = None
            sock.link_lost()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)  # uvloop's is not a subclass

    def data_received(self, data: bytes) -> None:
        self._frames.extend(self._reader.feed(data))
        if self._frames and not self.response.done():
            self.response.set_result(self._frames.popleft().value())
        self._deliver()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        _SERVER_LINKS.pop(self._descriptor, None)
        if not self.response.done():
            self.response.set_exception(linux.error(linux.ECONNRESET, "the pod terminated"))
        self._deliver()

    def pause_writing(self) -> None:
        if self._socket is not None:
            self._socket.pause_writing()

    def resume_writing(self) -> None:
        if self._socket is not None:
            self._socket.resume_writing()


class _Socket:
    """What a link calls; the base of transports and servers."""

    def frame_received(self, received: Frame) -> None:
        raise NotImplementedError

    def link_lost(self) -> None:
        raise NotImplementedError

    def pause_writing(self) -> None:
        """The link's buffer is full."""

    def resume_writing(self) -> None:
        """It is not any more."""


class RemoteTransport(_Socket, asyncio.Transport):
    """A TCP connection of a pod as asyncio's Transport."""

    # Lets loop.start_tls() run TLS over it.
    _start_tls_compatible = True

    def __init__(
        self, link: _Link, protocol: asyncio.BaseProtocol, response: dict[str, Any]
    ) -> None:
        super().__init__(
            {
                "peername": tuple(response["peer"]),
                "sockname": tuple(response["local"]),
                "socket": None,
                "sslcontext": None,
            }
        )
        self._link = link
        self._protocol = protocol
        self._error: Exception | None = None
        self._is_lost = False
        self._is_closing = False
        self._is_reading = True
        self._eof_written = False
        protocol.connection_made(self)
        link.attach(self)

    # -- from the link -----------------------------------------------------------------------------

    def frame_received(self, received: Frame) -> None:
        """See ``_Link``."""
        if self._is_closing:
            return
        try:
            self._notify_protocol(received)
        except Exception as error:  # the boundary: a protocol's bug fails its own connection only
            asyncio.get_running_loop().call_exception_handler(
                {
                    "message": "Fatal error: a protocol's callback failed.",
                    "exception": error,
                    "transport": self,
                    "protocol": self._protocol,
                }
            )
            self._force_close(error)

    def _notify_protocol(self, received: Frame) -> None:
        if received.kind is Kind.DATA:
            feed(self._protocol, received.data, self.is_closing)
        elif received.kind is Kind.END:
            if not self._protocol.eof_received():  # type: ignore[attr-defined]
                self.close()
        elif received.kind is Kind.RESET:
            self._force_close(linux.error(*received.value()))

    def link_lost(self) -> None:
        """See ``_Link``."""
        if not self._is_lost:
            self._is_lost = True
            error = self._error
            if error is None and not self._is_closing:
                error = linux.error(linux.ECONNRESET)
            self._is_closing = True
            self._protocol.connection_lost(error)

    def pause_writing(self) -> None:
        """See ``_Link``."""
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        """See ``_Link``."""
        self._protocol.resume_writing()

    # -- asyncio.Transport -------------------------------------------------------------------------

    def is_reading(self) -> bool:
        return self._is_reading and not self._is_closing

    def pause_reading(self) -> None:
        if self.is_reading():
            self._is_reading = False
            self._link.pause()

    def resume_reading(self) -> None:
        if not self._is_reading and not self._is_closing:
            self._is_reading = True
            self._link.resume()

    def write(self, data: Bytes) -> None:
        if self._eof_written:
            raise RuntimeError("Cannot call write() after write_eof()")
        if data and not self._is_closing:
            self._link.transport.writelines(data_frames(data))

    def writelines(self, list_of_data: Iterable[Bytes]) -> None:
        self.write(b"".join(list_of_data))

    def get_write_buffer_size(self) -> int:
        return self._link.transport.get_write_buffer_size()

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return self._link.transport.get_write_buffer_limits()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._link.transport.set_write_buffer_limits(high, low)

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if not self._eof_written and not self._is_closing:
            self._eof_written = True
            self._link.transport.write(END)

    def keep_alive(self, idle_s: float, interval_s: float, count: int) -> None:
        """See ``TcpConnection.keep_alive``."""
        if not self._is_closing:
            self._link.transport.write(frame(Kind.KEEPALIVE, [idle_s, interval_s, count]))

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        """Send what was written, then FIN; with unread data it becomes a reset, as in Linux."""
        if not self._is_closing:
            self._is_closing = True
            if not self._is_reading:
                self._link.resume()
            self._link.transport.close()

    def abort(self) -> None:
        """Reset the connection immediately."""
        self._force_close(None)

    def _force_close(self, error: Exception | None) -> None:
        # asyncio's TLS calls this when a handshake fails.
        if not self._is_lost:
            self._error = error
            self._is_closing = True
            if not self._is_reading:
                self._link.resume()
            self._link.transport.write(frame(Kind.RESET, [104, ""]))
            self._link.transport.close()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol


class RemoteDatagramTransport(_Socket, asyncio.DatagramTransport):
    """A UDP socket of a pod as asyncio's DatagramTransport."""

    def __init__(
        self, link: _Link, protocol: asyncio.DatagramProtocol, response: dict[str, Any]
    ) -> None:
        names = {"sockname": response["local"], "peername": response["peer"]}
        super().__init__({name: tuple(value) for name, value in names.items() if value})
        self._link = link
        self._protocol = protocol
        protocol.connection_made(self)
        link.attach(self)

    def frame_received(self, received: Frame) -> None:
        """See ``_Link``."""
        if self.is_closing():
            return
        if received.kind is Kind.DATAGRAM:
            *address, data = received.value()
            self._protocol.datagram_received(data, tuple(address))
        elif received.kind is Kind.RESET:
            self._protocol.error_received(linux.error(*received.value()))

    def link_lost(self) -> None:
        """See ``_Link``."""
        self._protocol.connection_lost(None)

    def sendto(self, data: Bytes, addr: Address | None = None) -> None:  # type: ignore[override]
        """Send one datagram; as in asyncio an error goes to ``error_received``."""
        self._link.transport.write(frame(Kind.DATAGRAM, [*(addr or (None, 0)), bytes(data)]))

    def is_closing(self) -> bool:
        return self._link.transport.is_closing()

    def close(self) -> None:
        self._link.transport.close()

    def abort(self) -> None:
        self._link.transport.close()

    def get_write_buffer_size(self) -> int:
        return self._link.transport.get_write_buffer_size()


class RemoteServer(_Socket, asyncio.AbstractServer):
    """A listening socket of a pod."""

    def __init__(
        self,
        network: RemoteNetwork,
        link: _Link,
        factory: Callable[[], asyncio.BaseProtocol],
        address: Address,
    ) -> None:
        self.address = address
        self.sockets: tuple[socket.socket, ...] = ()
        # Set when the server is closed, or the pod has exited.
        self.closed = asyncio.Event()
        self._network = network
        self._link = link
        self._factory = factory
        self._taking: set[asyncio.Task[None]] = set()
        link.watch_requests()
        link.attach(self)

    def frame_received(self, received: Frame) -> None:
        """See ``_Link``."""
        number, _, _ = received.value()
        task = asyncio.create_task(self._take(number), name="remote.accept")
        self._taking.add(task)
        task.add_done_callback(self._taking.discard)

    async def _take(self, number: int) -> None:
        # The peer may have gone already.
        with contextlib.suppress(OSError, PodwireError):
            link, response = await self._network.request(accept=number)
            link.watch_requests()
            RemoteTransport(link, self._factory(), response)

    def link_lost(self) -> None:
        """See ``_Link``."""
        self.closed.set()

    def get_loop(self) -> asyncio.AbstractEventLoop:
        return self._network.loop

    def is_serving(self) -> bool:
        return not self._link.transport.is_closing()

    def close(self) -> None:
        """Stop listening; connections already accepted stay open."""
        self._link.transport.close()

    async def start_serving(self) -> None:
        """A server listens from its creation on: nothing is left to do."""

    async def serve_forever(self) -> None:
        """Serve until cancelled or the pod terminates, then close."""
        try:
            await self.closed.wait()
        finally:
            self.close()

    async def wait_closed(self) -> None:
        """Wait until it does not listen any more."""
        await self.closed.wait()


class RemoteNetwork(AsyncioNetwork):
    """The network of one pod, with names resolved as its programs resolve them."""

    def __init__(self, find: Callable[[], Awaitable[str]], pod: str) -> None:
        """``pod`` is ``namespace/name``; ``find`` returns the control socket of its node."""
        self._find = find
        self._pod = pod
        # Where it was last: packets of pods need no API server.
        self._path = ""

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def request(self, **request: Any) -> tuple[_Link, dict[str, Any]]:
        """Send a request of ``socket_server.py``; raises the OSError that the pod would get."""
        if self._path:
            try:
                return await self._request(self._path, request)
            except (PodwireError, ConnectionResetError):
                self._path = ""  # it may run elsewhere now
        path = await self._find()
        result = await self._request(path, request)
        self._path = path
        return result

    async def _request(self, path: str, request: dict[str, Any]) -> tuple[_Link, dict[str, Any]]:
        try:
            transport, link = await self.loop.create_unix_connection(_Link, path)
        except (FileNotFoundError, ConnectionError) as error:
            raise linux.error(
                linux.ECONNRESET, f"the node of pod {self._pod} is not running"
            ) from error
        try:
            transport.write(request_frame(NodeUpgrade.USE_SOCKET, {"pod": self._pod, **request}))
            response = await link.response
            if "gai" in response:
                raise socket.gaierror(response["gai"], response["text"])
            if response.get("errno"):
                raise linux.error(response["errno"], response["text"])
            if "errno" in response:
                raise PodwireError(response["text"])
        except BaseException:
            transport.abort()
            raise
        return link, response

    async def getaddrinfo(self, host: str, *, family: int = 0) -> list[str]:
        """The addresses of a name; socket.gaierror if it has none."""
        link, response = await self.request(resolve=host, family=family)
        link.transport.close()
        found: list[str] = response["addresses"]
        return found

    async def create_connection(
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        family: int = 0,
        local_addr: Address | None = None,
        ssl: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.Transport, P]:
        """As loop.create_connection, from inside the pod."""
        link, response = await self.request(connect=[host, port], local=local_addr, family=family)
        protocol = factory()
        if ssl is None:
            return RemoteTransport(link, protocol, response), protocol
        transport = RemoteTransport(link, asyncio.Protocol(), response)
        return await start_tls(transport, protocol, ssl, server_hostname or host)

    async def create_server(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str | None,
        port: int,
        *,
        family: int = 0,
        backlog: int = 100,
    ) -> RemoteServer:
        """As loop.create_server, in the pod."""
        link, response = await self.request(
            listen=[host or "", port], backlog=backlog, family=family
        )
        return RemoteServer(self, link, factory, tuple(response["local"]))

    async def create_datagram_endpoint(
        self,
        factory: Callable[[], D],
        local_addr: Address | None = None,
        remote_addr: Address | None = None,
        *,
        family: int = 0,
    ) -> tuple[RemoteDatagramTransport, D]:
        """As loop.create_datagram_endpoint, in the pod."""
        link, response = await self.request(bind=local_addr, remote=remote_addr, family=family)
        protocol = factory()
        return RemoteDatagramTransport(link, protocol, response), protocol
