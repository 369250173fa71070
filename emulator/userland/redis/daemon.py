"""redis-server: the sockets, files and signals of the server in ``core``."""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
import socket
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from podwire.emulator.base import linux
from podwire.emulator.base.errors import PeerError
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.redis.core.config import (
    Config,
    ConfigError,
    options_as_text,
    parse_config,
)
from podwire.emulator.userland.redis.core.link import RETRY_S
from podwire.emulator.userland.redis.core.log import WARNING
from podwire.emulator.userland.redis.core.resp import MAX_REPLY_BYTES
from podwire.emulator.userland.redis.core.server import Server
from podwire.emulator.userland.redis.core.startup import beginning, end, ready, terminated
from podwire.emulator.userland.redis.core.values import CommandError
from podwire.emulator.userland.shell.context import os_error_text

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Sequence

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.userland.redis.core.client import Client
    from podwire.emulator.userland.redis.core.link import MasterLink

READ_BYTES: Final = 65536


class Files(Protocol):
    """The files that a server reads and writes."""

    def read(self, path: str) -> bytes: ...

    def write(self, path: str, data: bytes, *, append: bool = False) -> None: ...


class Surroundings(NamedTuple):
    """Where a server runs; ``write`` takes the text of its log."""

    network: StackNetwork
    files: Files
    clock: Clock
    rng: random.Random
    stop: asyncio.Event
    write: Callable[[str], None]


class _Connection(asyncio.Protocol):
    __slots__ = ("_daemon", "client", "congested", "transport")

    def __init__(self, daemon: _Daemon) -> None:
        self._daemon = daemon
        self.client: Client | None = None
        self.transport: asyncio.Transport | None = None
        self.congested = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        self.client = self._daemon.connect(self, transport)

    def data_received(self, data: bytes) -> None:
        if self.client is not None and not self.client.closing:
            server = self._daemon.server
            server.receive_data(self.client, data, now_s=self._daemon.clock.time())
            self._daemon.flush()

    def pause_writing(self) -> None:
        """Stop reading requests until a slow client has read its replies."""
        self.congested = True
        if self.transport is not None:
            self.transport.pause_reading()

    def resume_writing(self) -> None:
        self.congested = False
        if self.transport is not None and not self.transport.is_closing():
            self.transport.resume_reading()
        if self.client is not None:
            self._daemon.server.process(self.client, now_s=self._daemon.clock.time())
            self._daemon.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        if self.client is not None:
            self._daemon.disconnect(self.client)


class _Daemon:
    """One run of the server."""

    def __init__(self, around: Surroundings, config: Config, version: str) -> None:
        self._around = around
        self.clock = around.clock
        self._ended = asyncio.Event()
        self._is_over = False
        self._connections: dict[Client, _Connection] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._link: MasterLink | None = None
        self._replicating: asyncio.Task[None] | None = None
        self._master: asyncio.StreamWriter | None = None
        self.server = Server(
            config,
            version=version,
            rng=around.rng,
            now_s=self.clock.time(),
            write_log=lambda line: around.write(f"{line}\n"),
        )
        self._file = posixpath.join(config.get("dir"), config.get("dbfilename"))
        self._append_only_file = posixpath.join(config.get("dir"), config.get("appendfilename"))
        self._has_failed = False
        self.server.save_file = lambda data: around.files.write(self._file, data)

    async def run(self) -> int:
        """Serve until SIGTERM or SHUTDOWN."""
        server = self.server
        if not self._load() or not self._write_append_only():
            return 1
        listeners = await self._listen()
        if not listeners:
            server.log(f"Failed listening on port {server.port} (TCP), aborting.", WARNING)
            return 1
        server.log(ready(server.version, server.port))
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                self.flush()
                await self._wait()
                if self._replicating is not None:
                    self._replicating.cancel()
        finally:
            self._is_over = True
            for listener in listeners:
                listener.close()
            if self._timer is not None:
                self._timer.cancel()
            for connection in list(self._connections.values()):
                if connection.transport is not None:
                    connection.transport.close()
        return 1 if self._has_failed else 0

    def _load(self) -> bool:
        """Load the append-only file if it is in use, or else the snapshot; False if it is wrong."""
        server, files = self.server, self._around.files
        if server.config.flag("appendonly"):
            with contextlib.suppress(OSError):
                return server.load_append_only(files.read(self._append_only_file))
        with contextlib.suppress(OSError):
            return server.load_file(files.read(self._file))
        return True

    def _write_append_only(self) -> bool:
        """Bring the append-only file up to date, if it is in use; False after an error."""
        server = self.server
        if not server.config.flag("appendonly"):
            server.append_only.invalidate()
        elif write := server.append_only.take(server.store):
            try:
                self._around.files.write(self._append_only_file, write.data, append=write.append)
            except OSError as error:
                server.log(f"Can't write the append-only file: {os_error_text(error)}", WARNING)
                return False
        return True

    async def _listen(self) -> list[asyncio.AbstractServer]:
        """Listen on each address of ``bind``; none if one without the prefix "-" fails."""
        server = self.server
        listeners: list[asyncio.AbstractServer] = []
        for word in server.config.get("bind").split():
            name = word.removeprefix("-")
            host = None if name in ("*", "::*", "::") else name
            # Without a host, the IPv6 socket has IPV6_V6ONLY, which Redis sets.
            family = socket.AF_INET6 if ":" in name else socket.AF_INET
            try:
                listeners.append(
                    await self._around.network.create_server(
                        lambda: _Connection(self), host, server.port, family=family
                    )
                )
            except OSError as error:
                server.log(
                    "Warning: Could not create server TCP listening socket "
                    f"{name}:{server.port}: bind: {os_error_text(error)}",
                    WARNING,
                )
                if name == word or linux.errno_of(error) != linux.EADDRNOTAVAIL:
                    for listener in listeners:
                        listener.close()
                    return []
        return listeners

    async def _wait(self) -> None:
        """Wait for SIGTERM or SHUTDOWN, then save if required and log the shutdown."""
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(event.wait()) for event in (self._around.stop, self._ended)]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                task.cancel()
        if self._has_failed:
            return
        server = self.server
        server.now_ms = int(self.clock.time() * 1000)
        saving = server.stopping
        if saving is None:
            self._around.write(terminated(server.version, self.clock.time()) + "\n")
            saving = bool(server.config.get("save")) or server.config.flag("appendonly")

        def save() -> None:
            with contextlib.suppress(CommandError):
                server.save()

        end(server.log, saving=saving, save=save)

    # -- clients -------------------------------------------------------------------------------

    def connect(self, connection: _Connection, transport: asyncio.Transport) -> Client:
        """Register a connection."""
        ends = [transport.get_extra_info(name) or ("?", 0) for name in ("peername", "sockname")]
        address, local = (join_host_port(*each[:2]) for each in ends)
        client = self.server.connect(address, local, self.clock.time())
        self._connections[client] = connection
        self.flush()
        return client

    def disconnect(self, client: Client) -> None:
        """Forget a connection."""
        self._connections.pop(client, None)
        self.server.disconnect(client)
        self.flush()

    def flush(self) -> None:
        """Send the server's output, and service its timer and its master."""
        if self._is_over:  # the last connections close
            return
        server = self.server
        # No client may get the acknowledgment of a write that a crash would lose.
        while (is_written := self._write_append_only()) and server.writable:
            client, _ = server.writable.popitem()
            connection = self._connections.get(client)
            if connection is not None and connection.transport is not None:
                self._send(client, connection, connection.transport)
        if not is_written:
            self._is_over = self._has_failed = True
            self._ended.set()
            return
        if self._master is not None and server.link is not None and server.link.out:
            self._master.write(bytes(server.link.out))
            server.link.out.clear()
        if server.link is not self._link:
            self._follow(server.link)
        if server.stopping is not None:
            self._ended.set()
        self._set_timer()

    def _send(self, client: Client, connection: _Connection, transport: asyncio.Transport) -> None:
        if client.out:
            transport.write(bytes(client.out))
            client.out.clear()
        if transport.get_write_buffer_size() > MAX_REPLY_BYTES:
            self.server.log(
                f"Client {client.address} scheduled to be closed ASAP for overcoming of output "
                "buffer limits.",
                WARNING,
            )
            transport.abort()
        elif client.closing:
            transport.close()
        elif client.parser.pending and not connection.congested:
            self.server.process(client, now_s=self.clock.time())

    def _set_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        at_s = self.server.get_timer()
        if at_s is not None:
            # The event loop's clock may be a little ahead of its timers.
            wait_s = max(0.001, at_s - self.clock.time())
            self._timer = asyncio.get_running_loop().call_later(wait_s, self._handle_timer)

    def _handle_timer(self) -> None:
        self._timer = None
        self.server.handle_timer(now_s=self.clock.time())
        self.flush()

    # -- the master ----------------------------------------------------------------------------

    def _follow(self, link: MasterLink | None) -> None:
        """Replicate from another master, or from none."""
        if self._replicating is not None:
            self._replicating.cancel()
            self._replicating = None
        self._link = link
        if link is not None:
            self._replicating = self._group.create_task(
                self._replicate(link), name="redis.replicate"
            )

    async def _replicate(self, link: MasterLink) -> None:
        """Stay connected with the master."""
        while True:
            self._tick()
            link.connecting()
            timeout_s = self.server.config.number("repl-timeout")
            try:
                async with asyncio.timeout(timeout_s):
                    reader, writer = await self._around.network.open_connection(
                        link.host, link.port
                    )
            except OSError as error:
                self._tick()
                timed_out = isinstance(error, TimeoutError)
                link.failed("Connection timed out" if timed_out else os_error_text(error))
            else:
                await self._receive(link, reader, writer, timeout_s)
            await asyncio.sleep(RETRY_S)

    def _tick(self) -> int:
        """Pass the server the time, for its log."""
        self.server.now_ms = int(self.clock.time() * 1000)
        return self.server.now_ms

    async def _receive(
        self,
        link: MasterLink,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        timeout_s: float,
    ) -> None:
        """Pass on what the master sends until it goes away."""
        self._master = writer
        try:
            link.connected(self._tick())
            self.flush()
            while True:
                async with asyncio.timeout(timeout_s):
                    data = await reader.read(READ_BYTES)
                if not data:
                    return
                link.receive_data(data, self._tick())
                self.flush()
        except TimeoutError:
            self._tick()
            self.server.log("MASTER timeout: no data nor PING received...", WARNING)
        except PeerError, ConnectionError:
            # The link has logged what was wrong.
            pass
        finally:
            self._master = None
            writer.close()
            link.lost(self._tick())
            self._set_timer()


async def serve(argv: Sequence[str], version: str, around: Surroundings) -> int:
    """Run ``redis-server [FILE] [--directive value]...``; returns the exit code."""
    words = list(argv[1:])
    if words[:1] in (["-v"], ["--version"]):
        around.write(f"Redis server v={version} sha=00000000:0 malloc=jemalloc bits=64 build=0\n")
        return 0
    text, path = "", ""
    if words and not words[0].startswith("-"):
        path = words.pop(0)
        try:
            text = around.files.read(path).decode("utf-8", "surrogateescape")
        except OSError as error:
            around.write(f"Fatal error, can't open config file '{path}': {error.strerror}\n")
            return 1
    try:
        config = parse_config(f"{text}\n{options_as_text(words)}", version)
    except ConfigError as error:
        around.write(f"{error}\n")
        return 1
    config.file = path
    role = "S" if config.get("replicaof") else "M"
    for part in beginning(
        version,
        role,
        config.number("port"),
        around.clock.time(),
        configured=bool(path or words),
        show_logo=config.flag("always-show-logo"),
    ):
        around.write(part)
    return await _Daemon(around, config, version).run()
