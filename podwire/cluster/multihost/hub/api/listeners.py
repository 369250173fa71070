"""The sockets at which a machine's nodes reach the hub.

Everything that a node sends to the API server's emulated address arrives at one port.  The hub ends
TLS only for the node's daemons, which name it in their handshake.  Other connections, such as those
of pods, are relayed unchanged: they need the server's certificate, and may have their own.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import socket
from typing import TYPE_CHECKING, Final

from podwire.cluster.components.hub_addresses import ALPN
from podwire.emulator.base.waits import until_readable
from podwire.emulator.host.sockets.listener import UNIX_BACKLOG, UnixListener, listen_tcp
from podwire.emulator.host.sockets.peer_uid import FOR_ALL
from podwire.emulator.net.aio.relay import Relays

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

# For the first TLS record, as asyncio allows for a whole handshake.
HELLO_TIMEOUT_S: Final = 60.0
MAX_RECORD_BYTES: Final = 16 * 1024
# Connections in their handshake; further ones wait in the listener's backlog.
MAX_HANDSHAKES: Final = 1024
# After accept() failed, usually for lack of file descriptors.
ACCEPT_RETRY_S: Final = 1.0
_HANDSHAKE_RECORD: Final = b"\x16"
_RECORD_HEADER_BYTES: Final = 5
_OFFER: Final = bytes([len(ALPN)]) + ALPN.encode()


class Listeners:
    """A TCP port with TLS and a Unix socket without it, which can be closed and opened again."""

    def __init__(
        self,
        address: tuple[str, int],
        path: str,
        tls: ssl.SSLContext,
        http: Callable[[], asyncio.Protocol],
        server: tuple[str, int],
        log: logging.Logger,
    ) -> None:
        """``server`` is the API server's address."""
        self._address, self._path, self._tls, self._http, self._log = address, path, tls, http, log
        self._relays = Relays(log, logging.DEBUG)
        connect = asyncio.get_running_loop().create_connection
        dial = functools.partial(connect, host=server[0], port=server[1])
        self._relay = self._relays.factory(dial, "relay to the API server")
        self._open: contextlib.AsyncExitStack | None = None
        self._handshakes: set[asyncio.Task[None]] = set()
        self._slots = asyncio.Semaphore(MAX_HANDSHAKES)

    async def open(self) -> None:
        """Listen, unless it does; raises OSError or UsageError if an address is taken."""
        if self._open is not None:
            return
        stack = self._open = contextlib.AsyncExitStack()
        port = stack.enter_context(listen_tcp(*self._address, guard=FOR_ALL))
        unix = UnixListener(self._path, 0o600)
        local = await asyncio.get_running_loop().create_unix_server(
            self._http, sock=unix.socket, backlog=UNIX_BACKLOG
        )
        stack.callback(local.close)
        stack.callback(unix.unlink)
        accepting = asyncio.create_task(self._keep_accepting(port), name="hub.accept")
        stack.push_async_callback(asyncio.wait, [accepting])
        stack.callback(accepting.cancel)

    async def close(self) -> None:
        """Refuse new connections, and close those that are not HTTP yet or are relayed."""
        stack, self._open = self._open, None
        if stack is not None:
            await stack.aclose()
        for task in self._handshakes:
            task.cancel()
        self._relays.cancel()

    async def _keep_accepting(self, port: socket.socket) -> None:
        while True:
            await until_readable(port)
            await self._slots.acquire()
            try:
                client, _ = port.accept()
            except OSError as error:
                self._slots.release()
                if not isinstance(error, BlockingIOError | ConnectionAbortedError):
                    self._log.error("cannot accept a connection: %s", error)
                    await asyncio.sleep(ACCEPT_RETRY_S)
                continue
            task = asyncio.create_task(self._hand_over(client), name="hub.handshake")
            self._handshakes.add(task)
            task.add_done_callback(functools.partial(self._handed_over, client))

    def _handed_over(self, client: socket.socket, task: asyncio.Task[None]) -> None:
        self._handshakes.remove(task)
        self._slots.release()
        client.close()

    async def _hand_over(self, client: socket.socket) -> None:
        connect = asyncio.get_running_loop().connect_accepted_socket
        with contextlib.suppress(OSError):
            client.setblocking(False)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            async with asyncio.timeout(HELLO_TIMEOUT_S):
                is_daemon = _OFFER in await _peek_at_hello(client)
            taken = socket.socket(fileno=client.detach())
            if is_daemon:
                await connect(self._http, taken, ssl=self._tls)
            else:
                await connect(self._relay, taken)


async def _peek_at_hello(client: socket.socket) -> bytes:
    """Return the first TLS record without consuming it; nothing for another protocol."""
    if await _peek(client, 1) != _HANDSHAKE_RECORD:
        return b""
    size = int.from_bytes((await _peek(client, _RECORD_HEADER_BYTES))[3:])
    return await _peek(client, _RECORD_HEADER_BYTES + min(size, MAX_RECORD_BYTES))


async def _peek(client: socket.socket, size: int) -> bytes:
    """Return the first ``size`` bytes, or fewer if the client has closed the connection."""
    with contextlib.suppress(BlockingIOError):
        if len(data := client.recv(size, socket.MSG_PEEK)) == size:
            return data
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)
    await until_readable(client)
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
    return client.recv(size, socket.MSG_PEEK)
