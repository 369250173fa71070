"""Forwards a host port to an address in the cluster.

The forwarder has a separate thread, so that it works while a client blocks the test's event loop.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import logging
import re
import socket
import struct
import sys
import threading
from typing import TYPE_CHECKING, Final, cast

from podwire.emulator.host.sockets.listener import listen_tcp
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.relay import Relays
from podwire.emulator.net.aio.remote_link import has_unread_requests
from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.serving.network.entrances import ENTRANCES, service_entrance

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

LOG: Final = logging.getLogger("podwire")
CHECK_S: Final = 0.25
# After this many checks in which a request waited for the blocked event loop, the request fails.
MAX_BLOCKED_CHECKS: Final = 8
DEBUGGERS: Final = ("bdb", "pdb", "pydevd", "_pydevd", "debugpy")
HTTP_REQUEST: Final = re.compile(rb"[A-Z]+ \S+ HTTP/1\.[01]\r\n")
DEADLOCK: Final = (
    "podwire: a blocking client of url() is blocking the event loop on which the served code must "
    "handle its request; call it with asyncio.to_thread, use an asyncio client, or start the "
    "server with run()"
)

STOPPED: Final = (
    "podwire: the served code cannot respond, because its event loop is not running; run the test "
    "on the loop that entered serve(), or serve through podwire.SyncCluster"
)


class Forwarder:
    """Listens on a free loopback port, and forwards its connections through ``network``.

    Other users of the host are rejected, unless the cluster ``is_open``.
    """

    def __init__(
        self, network: AsyncioNetwork, address: str, port: int, service: str, *, is_open: bool
    ) -> None:
        self._network = network
        self._target = (address, port)
        self._test_loop = asyncio.get_running_loop()
        self._test_thread = threading.get_ident()
        self._relays = Relays(LOG, logging.DEBUG)
        self._clients: dict[_Client, None] = {}
        self._closed: concurrent.futures.Future[None] = concurrent.futures.Future()
        guard = PeerUidCheck(LOG, is_open=is_open)
        what = f"the URL of {service}"
        listener = outside_pods().run(listen_tcp, "127.0.0.1", 0, guard=guard, what=what)
        self.port: int = listener.getsockname()[1]
        self._entrance = service_entrance("127.0.0.1", self.port, service, port)
        ENTRANCES.append(self._entrance)
        self._thread = threading.Thread(
            target=contextvars.Context().run,
            args=(asyncio.run, self._serve(listener)),
            name="podwire-url",
            daemon=True,
        )
        outside_pods().run(self._thread.start)

    def close(self) -> None:
        """Close the port and its connections."""
        ENTRANCES.remove(self._entrance)
        self._closed.set_result(None)
        self._thread.join()

    async def _serve(self, listener: socket.socket) -> None:
        server = await asyncio.get_running_loop().create_server(self._accept, sock=listener)
        watching = asyncio.create_task(self._watch(), name="url.watch")
        await asyncio.wrap_future(self._closed)
        watching.cancel()
        server.close()
        for client in list(self._clients):
            client.transport.abort()
        # The next two iterations close the clients' sockets and then those in the cluster.
        await asyncio.sleep(0)
        await asyncio.sleep(0)

    def _accept(self) -> asyncio.Protocol:
        async def dial(factory: Callable[[], asyncio.Protocol]) -> None:
            await self._network.create_connection(lambda: _Tap(factory(), client), *self._target)

        what = f"forwarder to {join_host_port(*self._target)}"
        client = _Client(self._relays.factory(dial, what)(), self._clients)
        return client

    async def _watch(self) -> None:
        """Fail the requests that can never be answered because their client blocks the server."""
        responded, checks = threading.Event(), 0
        responded.set()
        while True:
            await asyncio.sleep(CHECK_S)
            waiting = [client for client in self._clients if client.is_waiting]
            if waiting and not responded.is_set() and self._is_server_blocked():
                checks += 1
            else:
                checks = 0
            if checks >= MAX_BLOCKED_CHECKS:
                reason = DEADLOCK if self._test_loop.is_running() else STOPPED
                LOG.error("%s", reason)
                for client in waiting:
                    client.fail(reason)
            if waiting and responded.is_set():
                responded.clear()
                with contextlib.suppress(RuntimeError):  # the loop is closed
                    self._test_loop.call_soon_threadsafe(responded.set)

    def _is_server_blocked(self) -> bool:
        """Whether requests wait for the test's code, as opposed to a handler or a debugger."""
        task = asyncio.current_task(self._test_loop)
        if task is not None and task.get_context().get(CURRENT) is not None:
            return False
        frame = sys._current_frames().get(self._test_thread)
        while frame is not None:
            is_debugger = frame.f_globals.get("__name__", "").startswith(DEBUGGERS)
            if is_debugger and frame.f_code.co_name in ("interaction", "do_wait_suspend"):
                return False
            frame = frame.f_back
        return has_unread_requests(self._test_loop)


class _Tap(asyncio.Protocol):
    """Passes all events to one end of a relay, and records that the client got a response."""

    def __init__(self, end: asyncio.Protocol, client: _Client) -> None:
        self._end = end
        self._client = client

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self._end.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        self._client.is_waiting = self is self._client
        self._end.data_received(data)

    def eof_received(self) -> bool | None:
        return self._end.eof_received()

    def pause_writing(self) -> None:
        self._end.pause_writing()

    def resume_writing(self) -> None:
        self._end.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._end.connection_lost(exc)


class _Client(_Tap):
    """The connection of a program on the host."""

    def __init__(self, end: asyncio.Protocol, clients: dict[_Client, None]) -> None:
        super().__init__(end, self)
        # Whether the client has received nothing since it connected or last sent data.
        self.is_waiting = True
        self._is_http = False
        self._clients = clients

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._clients[self] = None
        super().connection_made(transport)

    def data_received(self, data: bytes) -> None:
        self._is_http = self._is_http or HTTP_REQUEST.match(data) is not None
        super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._clients.pop(self, None)
        super().connection_lost(exc)

    def fail(self, reason: str) -> None:
        """Make the client raise an error; HTTP clients quote an invalid status line in theirs."""
        self.is_waiting = False
        if self._is_http:
            self.transport.write(f"{reason}\r\n\r\n".encode())
            self.transport.close()
        else:
            sock = self.transport.get_extra_info("socket")
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self.transport.abort()
