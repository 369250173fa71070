"""The etcd process: listeners, protocol detection, start and stop."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.base import task_order
from podwire.emulator.base.open_files import soft_limit
from podwire.emulator.base.waits import shielded
from podwire.emulator.net.addr import join_host_port
from podwire.etcd.core.http2.frames import PREFACE
from podwire.etcd.server.grpc_server import GrpcServerConnection
from podwire.etcd.server.keepalive import keep_alive
from podwire.etcd.server.listeners import Listeners
from podwire.etcd.server.member import Member, load_self_signed_certificate, server_tls
from podwire.etcd.server.services import Services

if TYPE_CHECKING:
    from podwire.emulator.host.role import RoleEnv
    from podwire.etcd.server.config import EtcdConfig

# Time for a client's first bytes; in gRPC and HTTP the client sends first.
FIRST_BYTES_TIMEOUT_S = 10.0
# Paths served at --listen-metrics-urls.
METRICS_PATHS = ("/metrics", "/health")
# File descriptors reserved for files and listeners (etcd: reservedInternalFDNum); the rest of the
# process's limit is for connections.
RESERVED_FDS = 150


class _Sniffer(asyncio.Protocol):
    """Detects HTTP/2 or HTTP/1.1 by a connection's first bytes and switches to its protocol."""

    def __init__(self, server: EtcdServer) -> None:
        self._server = server
        self._transport: asyncio.Transport | None = None
        self._received = b""
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        if self._server.at_connection_limit():
            transport.abort()
            return
        self._server.connections[self] = None
        self._timer = self._server.loop.call_later(FIRST_BYTES_TIMEOUT_S, transport.abort)

    def data_received(self, data: bytes) -> None:
        self._received += data
        if self._received[: len(PREFACE)] == PREFACE[: len(self._received)]:
            # No method of HTTP/1.1 begins with "PRI".
            if len(self._received) >= 3:
                self._hand_over(self._server.grpc_protocol())
        else:
            self._hand_over(self._server.http1_protocol())

    def _hand_over(self, protocol: asyncio.Protocol) -> None:
        assert self._transport is not None
        self._unregister()
        if isinstance(protocol, GrpcServerConnection):
            self._server.connections[protocol] = None
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(self._received)

    def _unregister(self) -> None:
        self._server.connections.pop(self, None)
        if self._timer is not None:
            self._timer.cancel()

    def connection_lost(self, exc: Exception | None) -> None:
        self._unregister()

    def shut_down(self) -> None:
        self.abort()

    def abort(self) -> None:
        assert self._transport is not None
        self._transport.abort()


class _CountedGrpcConnection(GrpcServerConnection):
    """A gRPC connection that removes itself from its server's connections."""

    def __init__(self, server: EtcdServer) -> None:
        super().__init__(server.member, server.services)
        self._server = server

    def connection_lost(self, exc: Exception | None) -> None:
        self._server.connections.pop(self, None)
        super().connection_lost(exc)


class EtcdServer:
    """A running etcd; ``async with EtcdServer(config, env) as server`` serves until the end.

    ``await server.failed()`` never returns, but raises when the disk fails.
    """

    def __init__(self, config: EtcdConfig, env: RoleEnv) -> None:
        self.config = config
        self.env = env
        self.connections: dict[_Sniffer | GrpcServerConnection, None] = {}
        self.loop: asyncio.AbstractEventLoop
        self.member: Member
        self.services: Services
        self.listeners: Listeners
        self._http1: Http1Server | None = None
        self._metrics: Http1Server | None = None
        self._member_task: asyncio.Task[None] | None = None
        self._keepalive_task: asyncio.Task[None] | None = None
        files = soft_limit()
        self.max_connections = max(files - RESERVED_FDS, files // 2)
        self._limit_logged = False
        self.port = 0

    def at_connection_limit(self) -> bool:
        """Whether file descriptors allow no more connections; logs that once."""
        count = len(self.connections) + (self._http1.connections if self._http1 is not None else 0)
        if count < self.max_connections:
            self._limit_logged = False
            return False
        if not self._limit_logged:
            self._limit_logged = True
            self.env.log.error(
                "%d connections are open, rejecting new ones; raise the open file limit (ulimit "
                "-n)",
                count,
            )
        return True

    @property
    def endpoint(self) -> str:
        """The address clients dial, ``host:port``."""
        host = self.config.listen_host
        return join_host_port(host, self.port)

    async def start(self) -> None:
        """Recover and listen; UsageError for an unusable directory or a port in use."""
        config = self.config
        self.loop = asyncio.get_running_loop()
        # Bind first, so that a port in use doesn't leave a new data directory behind.
        self.listeners = Listeners(self.loop, self.env.guard, lambda: self.member.auth.enabled)
        tls = server_tls(config)
        await self.listeners.bind(config, tls, lambda: _Sniffer(self), self.metrics_protocol)
        try:
            self.member = Member(config, self.env, self.loop)
            try:
                self.services = Services(self.member)
                if tls is not None and config.auto_tls:
                    load_self_signed_certificate(tls, config, self.env.clock.time())
            except BaseException:
                self.member.close_files()
                raise
        except BaseException:
            self.listeners.close()
            raise
        self.port = self.listeners.port
        self.member.client_urls = config.advertise_client_urls or tuple(self.listeners.urls)
        self._member_task = self.loop.create_task(self.member.run(), name="etcd.member")
        self._keepalive_task = self.loop.create_task(
            keep_alive(self._grpc_peers, config.keepalive_interval_s, config.keepalive_timeout_s),
            name="etcd.keepalive",
        )
        await self.listeners.serve()

    def _grpc_peers(self) -> list[GrpcServerConnection]:
        return [peer for peer in self.connections if isinstance(peer, GrpcServerConnection)]

    async def serve(self) -> None:
        """Report that the started server is ready, then wait as ``failed`` does."""
        log = self.env.log
        log.info("ready to serve client requests")
        for where, secure in self.listeners.names:
            if secure:
                log.info("serving client requests on %s", where)
            else:
                log.info(
                    "serving insecure client requests on %s, this is strongly discouraged!", where
                )
        self.env.ready(f"etcd {self.config.name} serves {self.listeners.urls[0]}")
        await self.failed()

    async def failed(self) -> None:
        """Wait until the member fails; raise its exception."""
        assert self._member_task is not None
        await shielded(self._member_task)

    async def close(self) -> None:
        """Stop listening, make pending writes durable, end all calls, close the files."""
        self.listeners.close()
        self.member.stop()
        for connection in list(self.connections):
            connection.shut_down()
        for server in (self._http1, self._metrics):
            if server is not None:
                await server.close()
        for task in (self._keepalive_task, self._member_task):
            if task is not None:
                task.cancel()
                await task_order.join(task)
        # Abort connections whose last bytes could not be sent immediately.
        await asyncio.sleep(0)
        for connection in list(self.connections):
            connection.abort()
        self.member.close_files()

    async def __aenter__(self) -> EtcdServer:
        await self.start()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    def grpc_protocol(self) -> GrpcServerConnection:
        """Return the protocol of a new gRPC connection."""
        return _CountedGrpcConnection(self)

    def metrics_protocol(self) -> asyncio.Protocol:
        """Return the protocol of a connection to --listen-metrics-urls."""
        if self._metrics is None:
            from podwire.etcd.server.http1 import Http1Server

            self._metrics = Http1Server(self.member, self.services, only=METRICS_PATHS)
        return self._metrics.protocol()

    def http1_protocol(self) -> asyncio.Protocol:
        """Return the protocol of a new HTTP/1.1 connection."""
        if self._http1 is None:
            # Imported here because aiohttp takes longer to import than etcd to start, and only
            # HTTP/1.1 needs it.
            from podwire.etcd.server.http1 import Http1Server

            self._http1 = Http1Server(self.member, self.services)
        return self._http1.protocol()


async def run_etcd(config: EtcdConfig, env: RoleEnv) -> None:
    """Serve until cancelled.

    Raises UsageError for invalid options, CorruptionError for damaged data, StorageError when the
    disk fails.
    """
    async with EtcdServer(config, env) as server:
        await server.serve()


if TYPE_CHECKING:
    from podwire.etcd.server.http1 import Http1Server
