"""The state of a ``socket.socket`` that served code has bound, connected or accepted.

Its descriptor belongs to a ``SocketPair``.  A listener receives one byte there for each connection
that it can accept, and a connecting socket becomes writable when the attempt has ended.
"""

from __future__ import annotations

import _socket
import asyncio
import contextlib
import functools
import os
import socket
import ssl
import threading
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.instance import State, outside_pods
from podwire.testing.serving.network import blocking_sockets, endpoints
from podwire.testing.serving.network.errors import rejected
from podwire.testing.serving.network.options import (
    KEEPALIVE,
    LINGER,
    NODELAY,
    TIMEOUTS,
    TIMEVAL,
    Option,
    kernel_timeout_s,
    socket_options,
)
from podwire.testing.serving.network.pod import (
    check_alive,
    host_text,
    queue_change,
    source_address,
)
from podwire.testing.serving.network.ports import Port, check_port
from podwire.testing.serving.network.socket_pair import SocketPair, inode
from podwire.testing.serving.thread_pauses import between_pauses

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.network.tcp_transport import PodTransport

# The oldest records are dropped above this number; sockets that are never closed leave one.
MAX_SOCKETS: Final = 65536
PYTHON_BACKLOG: Final = 128  # the default of ``socket.listen``
WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
REUSEADDR: Final = (socket.SOL_SOCKET, socket.SO_REUSEADDR)
REUSEPORT: Final = (socket.SOL_SOCKET, socket.SO_REUSEPORT)
DOMAIN: Final = (socket.SOL_SOCKET, getattr(socket, "SO_DOMAIN", -1))  # macOS has none
V6ONLY: Final = (socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
# The position of ``flags`` among the arguments of each socket method.
FLAGS_AT: Final = {
    **dict.fromkeys(("recv", "recvfrom", "send"), 1),
    **dict.fromkeys(("recv_into", "recvfrom_into", "recvmsg", "sendmsg"), 2),
}

# By inode.
PLAIN_SOCKETS: Final[dict[int, PlainSocket]] = {}
# The options that served code has set on sockets that are not bound or connected yet.
EARLY_OPTIONS: Final[weakref.WeakKeyDictionary[socket.socket, dict[Option, Any]]] = (
    weakref.WeakKeyDictionary()
)
_BINDING: Final = threading.Lock()


def plain_socket(file: Any) -> PlainSocket | None:
    """Return the state of a socket or a descriptor, if it is in a pod."""
    if not PLAIN_SOCKETS or not (isinstance(file, int) or hasattr(file, "fileno")):
        return None
    return PLAIN_SOCKETS.get(inode(file if isinstance(file, int) else file.fileno()))


def own_socket(instance: Instance, sock: socket.socket) -> PlainSocket:
    """Return the state of a socket of an instance; a new socket is moved into its pod."""
    plain = plain_socket(sock)
    if plain is None and not sock.getsockname()[1]:
        return PlainSocket(instance, sock)
    if plain is None or plain.instance is not instance:
        what = f"the socket {sock.getsockname()!r}, which was opened outside its container"
        raise rejected(instance, what, "create it in served code")
    return plain


def discard_dead_sockets() -> None:
    """Close the sockets that dead programs have left open, without a ResourceWarning.

    The number stays in use while the object exists: libraries keep both in process-wide tables.
    """
    for key, plain in list(PLAIN_SOCKETS.items()):
        if plain.instance.state is State.DEAD:
            PLAIN_SOCKETS.pop(key, None)
            sock = plain.reference()
            if sock is not None and sock.fileno() >= 0:
                outside_pods().run(weakref.finalize, sock, os.close, sock.detach())


class PlainSocket:
    """Moves an unbound socket into a pod; any thread may call its methods."""

    def __init__(self, instance: Instance, sock: socket.socket) -> None:
        check_alive(instance)
        self.instance = instance
        self.sockname: Any = sock.getsockname()
        self.peername: Any = None
        self.ports: tuple[Port, ...] = ()
        self.server: endpoints.PodServer | None = None
        self.options: dict[tuple[int, int], Any] = {
            (socket.SOL_SOCKET, socket.SO_TYPE): sock.type,
            DOMAIN: sock.family,
            NODELAY: 0,
            **EARLY_OPTIONS.pop(sock, {}),
            LINGER: sock.getsockopt(*LINGER, 8),
        }
        earlier = [REUSEADDR, REUSEPORT, *([V6ONLY] if sock.family == socket.AF_INET6 else [])]
        if sock.type == socket.SOCK_STREAM and sock.getsockopt(*KEEPALIVE[0]):
            earlier += KEEPALIVE
        self.options |= {option: sock.getsockopt(*option) for option in earlier}
        self._connecting: asyncio.Task[None] | None = None
        self._is_connecting = False
        self._attach(sock)
        self._follow(sock)

    def _follow(self, sock: socket.socket) -> None:
        # The garbage collector closes a socket without a call of its methods.
        self.reference: Callable[[], socket.socket | None]
        self.reference = weakref.ref(sock, lambda _: self.check_closed())

    def _kill(self) -> None:
        sock = self.reference()
        self.reference = lambda: sock  # until ``discard_dead_sockets``
        self.pair.kill()

    def _attach(self, sock: socket.socket) -> None:
        self.pair = SocketPair(self.instance, sock, self._on_end)
        self.pair.size_buffers(sock, self.options)
        self.instance.sockets[self] = self._kill
        PLAIN_SOCKETS[self.pair.inode] = self
        if len(PLAIN_SOCKETS) > MAX_SOCKETS:
            PLAIN_SOCKETS.pop(next(iter(PLAIN_SOCKETS)), None)

    def check_closed(self) -> None:
        """Free the socket's port, unless another descriptor keeps the socket open."""
        if self.pair.check_closed():
            PLAIN_SOCKETS.pop(self.pair.inode, None)
            self.ports = ()

    def _on_end(self) -> None:
        self.instance.sockets.pop(self, None)
        if self._connecting is not None:
            self._connecting.cancel()
        if self.server is not None:
            self.server.close()

    def set_option(self, sock: socket.socket, level: int, option: int, value: Any) -> None:
        """Store an option, and pass it on to the connection."""
        self.options[level, option] = value
        self.pair.size_buffers(sock, {(level, option): value})
        if self.server is not None:
            self.pair.soon(self.server.apply_options)
        elif self.pair.transport is not None:
            self.pair.soon(self.pair.apply_options, {(level, option): value})

    def linger(self) -> None:
        """After the last ``close``, let a thread wait as long as SO_LINGER requires."""
        options = socket_options(self.options)
        if options.waits_on_close and self.peername and asyncio._get_running_loop() is None:
            between_pauses(self.pair.wait_until_lost, options.linger_s)

    def take_error(self) -> Exception | None:
        """Return the pending error, which Linux reports only once."""
        error, self.pair.error = self.pair.error, None
        return error

    # -- listening ---------------------------------------------------------------------------------

    def bind(self, sock: socket.socket, address: Any) -> None:
        """Reserve an address in the pod."""
        if self.ports or self.peername or self._is_connecting:
            raise linux.error(linux.EINVAL)
        if not 0 <= address[1] <= 0xFFFF:
            raise OverflowError("bind(): port must be 0-65535.")
        found = socket.getaddrinfo(address[0] or None, 0, sock.family, flags=socket.AI_PASSIVE)
        options = (bool(self.options.get(each)) for each in (V6ONLY, REUSEADDR))
        self._reserve(Port(sock.type, str(found[0][4][0]), address[1], *options))
        if sock.type != socket.SOCK_STREAM:  # readable, so that its user meets the rejection
            self.pair.soon(self.pair.data_received, b"\0")

    def _reserve(self, port: Port) -> None:
        try:
            with _BINDING:
                self.ports = (port := check_port(self.instance, self, port),)
        except OSError as error:
            if linux.errno_of(error) == linux.EADDRINUSE and self.options[REUSEPORT]:
                what = f"SO_REUSEPORT to share port {port.number}"
                raise rejected(self.instance, what, "use one socket") from None
            raise
        self.sockname = (port.host, port.number, *self.sockname[2:])

    def listen(self, sock: socket.socket, backlog: int = PYTHON_BACKLOG) -> endpoints.PodServer:
        """Start to listen; the pod's kernel follows before the next socket is opened."""
        if sock.type != socket.SOCK_STREAM:
            raise linux.error(linux.EOPNOTSUPP)
        if self.peername or self._is_connecting:
            raise linux.error(linux.EINVAL)
        if self.server is None:
            if not self.ports:
                self.bind(sock, ("", 0))
            self._reserve(port := self.ports[0]._replace(is_shared=False))
            options = {
                "start_serving": False,
                "backlog": endpoints.MAX_BACKLOG,
                "v6only": port.v6only,
            }
            self.server = endpoints.PodServer(self.instance, asyncio.Protocol, options)
            self.server.backlog, self.server.inherited = backlog, self.options
            self.server.on_waiting = functools.partial(self.pair.data_received, b"\0")
            self.options[socket.SOL_SOCKET, socket.SO_ACCEPTCONN] = 1
            self.pair.soon(queue_change, self.instance, self._listen, self.server, port)
        else:
            self.server.backlog = backlog
            self.pair.soon(self.server.apply_options)
        return self.server

    async def _listen(self, server: endpoints.PodServer, port: Port) -> None:
        try:
            await server.open([port.host], port.number)
        except (OSError, PodwireError) as error:
            # Not an OSError, after which servers call ``accept`` again.
            where = f"{join_host_port(port.host, port.number)} in pod/{self.instance.pod}"
            self.pair.end(PodwireError(f"cannot listen on {where}: {error}"))

    def accept(self, sock: socket.socket) -> tuple[socket.socket, Any]:
        """Return the next connection and its peer's address."""
        if self.server is None or not self._call(_read_byte, sock):
            raise self.take_error() or linux.error(linux.EINVAL)
        try:
            transport = self.server.waiting.pop(0)
        except IndexError:  # the listener has been closed since
            raise linux.error(linux.EINVAL) from None
        connection = socket.socket(sock.family, sock.type, sock.proto)
        for option in TIMEOUTS:
            connection.setsockopt(*option, sock.getsockopt(*option, TIMEVAL.size))
        accepted = PlainSocket(self.instance, connection)
        accepted.options |= self.options  # as on Linux, it inherits them
        del accepted.options[socket.SOL_SOCKET, socket.SO_ACCEPTCONN]
        accepted.pair.size_buffers(connection, accepted.options)
        accepted._start(transport, self.server)
        return connection, accepted.peername

    # -- connecting --------------------------------------------------------------------------------

    def connect(self, sock: socket.socket, address: Any) -> None:
        """Connect within the socket's timeout, or else begin to connect."""
        if sock.type == socket.SOCK_DGRAM:
            self._connect_datagram(sock, address)
            return
        timeout = sock.gettimeout()
        if timeout == 0:
            self._connect_in_background(sock, address)
            raise linux.error(linux.EINPROGRESS)
        what = f"a blocking connection to {join_host_port(host_text(address[0]), address[1])}"
        if timeout is None and (limit_s := kernel_timeout_s(sock, socket.SO_SNDTIMEO)):
            blocking_sockets.check_can_wait(self.instance, what)
            self._connect_within(sock, address, limit_s)
            return
        dial = functools.partial(self.sock_connect, sock, address)
        between_pauses(blocking_sockets.wait, self.instance, what, dial, timeout)

    def _connect_in_background(self, sock: socket.socket, address: Any) -> None:
        self._prepare(sock, address)
        self.pair.block_writing()
        self.instance.loop.call_soon_threadsafe(self._begin, sock.family, address)

    def _connect_within(self, sock: socket.socket, address: Any, limit_s: float) -> None:
        """Wait until SO_SNDTIMEO expires; as on Linux, the attempt continues after that."""
        is_repeated = self._is_connecting
        if not is_repeated:
            self._connect_in_background(sock, address)
        deadline = self.instance.loop.time() + limit_s
        while True:
            self.pair.changed.clear()
            if self.peername is not None:
                return
            if not self.pair.is_open:
                check_alive(self.instance)
                raise self.take_error() or linux.error(linux.ECONNABORTED)
            if not self.pair.changed.wait(deadline - self.instance.loop.time()):
                raise linux.error(linux.EALREADY if is_repeated else linux.EINPROGRESS)

    def _connect_datagram(self, sock: socket.socket, address: Any) -> None:
        """Choose the socket's addresses, from which programs learn their own; nothing is sent."""
        if not 0 <= address[1] <= 0xFFFF:
            raise OverflowError("connect(): port must be 0-65535.")
        peer = socket.getaddrinfo(address[0] or None, address[1], sock.family)[0][4]
        source = source_address(self.instance, str(peer[0]))
        if not self.ports:
            self.bind(sock, (source, 0))
        elif self.sockname[0] in ("0.0.0.0", "::"):
            self.sockname = (source, *self.sockname[1:])
        self.peername = peer
        # A write that bypasses the hooks must fail too, instead of being lost.
        _socket.socket.shutdown(sock, socket.SHUT_WR)

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        """Connect on the event loop."""
        self._prepare(sock, address)
        await self._dial(sock.family, address)

    def _prepare(self, sock: socket.socket, address: Any) -> None:
        if self._is_connecting:
            raise linux.error(linux.EALREADY)
        if self.peername or self.server:
            raise linux.error(linux.EISCONN)
        if error := self.take_error():
            raise error
        if not 0 <= address[1] <= 0xFFFF:
            raise OverflowError("connect(): port must be 0-65535.")
        if not self.pair.is_open:  # an earlier attempt has failed
            PLAIN_SOCKETS.pop(self.pair.inode, None)
            self._attach(sock)
        self._is_connecting = True

    def _begin(self, family: int, address: Any) -> None:
        async def attempt() -> None:
            try:
                await self._dial(family, address)
            except (OSError, PodwireError) as error:
                self.pair.end(error)

        if self.pair.is_open:
            self._connecting = self.instance.loop.create_task(attempt(), name="pod.connect")

    async def _dial(self, family: int, address: Any) -> None:
        host, local = host_text(address[0]) or "localhost", self.sockname if self.ports else None
        limit_s = socket_options(self.options).user_timeout_s
        try:
            async with asyncio.timeout(limit_s or None):
                transport = await endpoints.connect(
                    self.instance, host, address[1], local, family=family
                )
            self._start(transport)
        except TimeoutError as error:
            raise (error if linux.errno_of(error) else linux.error(linux.ETIMEDOUT)) from None
        finally:
            self._is_connecting, self._connecting = False, None

    def _start(self, transport: PodTransport, server: endpoints.PodServer | None = None) -> None:
        def start() -> None:
            if server is not None:
                server.count_accepted(transport)
            self.pair.start(transport, self.options)

        self.sockname, self.peername = map(transport.get_extra_info, ("sockname", "peername"))
        if asyncio._get_running_loop() is self.instance.loop:
            start()
        else:
            self.pair.soon(start)

    # -- sending and receiving ---------------------------------------------------------------------

    def call(self, function: Callable[..., Any], sock: socket.socket, *args: Any) -> Any:
        """Call a method of the socket, and raise the connection's errors instead of the pair's."""
        name = getattr(function, "func", function).__name__
        if sock.type != socket.SOCK_STREAM:
            raise rejected(self.instance, "a plain UDP socket", "use loop.create_datagram_endpoint")
        if self.reference() is not sock:  # TLS moves the descriptor to another object
            self._follow(sock)
        is_unconnected = self.pair.is_open and not (self.peername or self._is_connecting)
        if name != "shutdown" and is_unconnected:
            raise linux.error(linux.EPIPE if "send" in name else linux.ENOTCONN)
        if name == "shutdown" and (not self.pair.is_open or (is_unconnected and not self.server)):
            raise linux.error(linux.ENOTCONN)
        try:
            result = self._call(function, sock, *args)
        except (*WOULD_BLOCK, TimeoutError):
            raise
        except OSError as error:
            if (
                self.pair.error is None and linux.errno_of(error) == linux.ECONNRESET
            ):  # only the pair's
                return self.call(function, sock, *args)
            raise self.take_error() or error from None
        if name in ("send", "sendmsg", "write"):
            self.pair.note_write()
        elif name == "shutdown":
            self.pair.changed.set()  # it ends the blocked calls of other threads
        is_empty = (result[0] if isinstance(result, tuple) else result) in (b"", 0)
        if is_empty and not self.pair.has_eof and (pending := self.take_error()):
            raise pending
        return result

    def _call(self, function: Callable[..., Any], sock: socket.socket, *args: Any) -> Any:
        """Wait while the call would block: in the kernel, or else so that virtual time advances."""
        loop, timeout = self.instance.loop, sock.gettimeout()
        is_on_loop = asyncio._get_running_loop() is loop
        flags = _flags(function, args) if timeout is None else 0
        try:
            never_waits = timeout == 0 or flags & socket.MSG_DONTWAIT
            if never_waits or not (is_on_loop or isinstance(loop, SimLoop)):
                return between_pauses(function, sock, *args)
            limit_s = timeout or _kernel_limit_s(function, sock)
            deadline = loop.time() + (limit_s or 0)
            while True:
                self.pair.changed.clear()
                with contextlib.suppress(*WOULD_BLOCK):
                    if not flags & socket.MSG_WAITALL or self._has_received(args):
                        return _call_without_waiting(function, sock, *args)
                if is_on_loop:
                    what = "a blocking socket on the event loop's thread"
                    raise rejected(self.instance, what, "call it in a thread")
                self.pair.wake()  # a TLS call may have sent something
                if self.pair.changed.wait(limit_s and deadline - loop.time()):
                    continue
                if timeout:
                    raise TimeoutError("timed out")
                return _call_without_waiting(function, sock, *args)  # partial data, or EAGAIN
        finally:
            self.pair.wake()

    def _has_received(self, args: tuple[Any, ...]) -> bool:
        """Return whether a call with MSG_WAITALL, whose buffer or size comes first, can end."""
        size, *rest = args
        if not isinstance(size, int):
            size = (rest and rest[0]) or memoryview(size).nbytes
        if self.pair.queued_bytes() >= size:
            return True
        if self.pair.is_full:
            raise rejected(self.instance, f"MSG_WAITALL for {size} bytes", "receive in a loop")
        return self.pair.has_eof or not self.pair.is_open


def _flags(function: Callable[..., Any], args: tuple[Any, ...]) -> int:
    """Return the argument ``flags`` of a call of a socket's method."""
    index = FLAGS_AT.get(getattr(function, "func", function).__name__, len(args))
    return int(
        args[index] if index < len(args) else getattr(function, "keywords", {}).get("flags", 0)
    )


def _kernel_limit_s(function: Callable[..., Any], sock: socket.socket) -> float | None:
    """Return the SO_RCVTIMEO or SO_SNDTIMEO that applies to a call of a blocking socket."""
    if isinstance(sock, ssl.SSLSocket) and function is not _read_byte:
        return None  # Python repeats a TLS call that has timed out
    is_sending = "send" in getattr(function, "func", function).__name__
    return kernel_timeout_s(sock, socket.SO_SNDTIMEO if is_sending else socket.SO_RCVTIMEO)


def _call_without_waiting(function: Callable[..., Any], sock: socket.socket, *args: Any) -> Any:
    timeout = sock.gettimeout()
    sock.settimeout(0)
    try:
        return function(sock, *args)
    finally:
        sock.settimeout(timeout)


def _read_byte(sock: socket.socket) -> bytes:
    return _socket.socket.recv(sock, 1)
