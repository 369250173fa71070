"""The sockets of a server: bound before files are written, accepting after recovery."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.etcd.server.config import EtcdConfig, ListenAddress

if TYPE_CHECKING:
    import asyncio
    import ssl
    from collections.abc import Callable

    from podwire.emulator.host.sockets.peer_uid import PeerUidCheck

# Connections that wait in the kernel to be accepted.
BACKLOG = 1024

if TYPE_CHECKING:
    Factory = Callable[[], asyncio.Protocol]


def client_addresses(config: EtcdConfig) -> tuple[ListenAddress, ...]:
    """Return the addresses for clients."""
    if config.listen_at:
        return config.listen_at
    tls = config.cert_file is not None
    return (ListenAddress(config.listen_host, config.listen_port, tls),)


class Listeners:
    """All listening sockets of a server; ``urls`` has those for clients, in the given order."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        guard: PeerUidCheck,
        needs_password: Callable[[], bool],
    ) -> None:
        """``guard`` checks the clients that need neither a password nor a certificate."""
        self._loop = loop
        self._guard = guard
        self._needs_password = needs_password
        self._servers: list[asyncio.AbstractServer] = []
        self._paths: list[str] = []
        self.urls: list[str] = []
        # Client addresses as in etcd's log, and whether they use TLS.
        self.names: list[tuple[str, bool]] = []
        # The port of the first client address; 0 if it is a unix socket.
        self.port = 0
        # The port of the last metrics address.
        self.metrics_port = 0

    async def bind(
        self, config: EtcdConfig, tls: ssl.SSLContext | None, factory: Factory, metrics: Factory
    ) -> None:
        """Bind all addresses; if one fails, release all and raise UsageError with its name."""
        try:
            for address in client_addresses(config):
                port = await self._bind(address, tls, factory)
                self._name(address, port)
            for address in config.metrics_at:
                self.metrics_port = await self._bind(address, tls, metrics)
        except BaseException:
            self.close()
            raise

    async def _bind(
        self, address: ListenAddress, tls: ssl.SSLContext | None, factory: Factory
    ) -> int:
        context = tls if address.tls else None
        try:
            if address.path:
                server = await self._loop.create_unix_server(
                    factory, address.path, ssl=context, backlog=BACKLOG, start_serving=False
                )
                if not self._guard.is_open:
                    os.chmod(address.path, 0o600)
                self._paths.append(address.path)
                self._servers.append(server)
                return 0
            server = await self._create_server(address, context, factory)
        except OSError as error:
            where = address.path or f"{address.host}:{address.port}"
            # The error for a unix socket path that is too long has no errno.
            why = linux.reason(error) if linux.errno_of(error) else error
            raise UsageError(
                f"etcd cannot listen on {where}: {why}; choose another address or stop the "
                "program that uses it"
            ) from None
        self._servers.append(server)
        sockets = server.sockets
        return int(sockets[0].getsockname()[1]) if sockets else address.port

    async def _create_server(
        self, address: ListenAddress, tls: ssl.SSLContext | None, factory: Factory
    ) -> asyncio.Server:
        if hasattr(self._loop, "fabric"):  # in a simulated world there are no real sockets
            return await self._loop.create_server(factory, address.host, address.port)
        needs_certificate = tls is not None and tls.verify_mode == tls.verify_mode.CERT_REQUIRED
        listener = self._guard.listen(
            address.host,
            address.port,
            "etcd",
            knows_users=lambda: needs_certificate or self._needs_password(),
        )
        listener.tls = tls
        return await self._loop.create_server(
            factory, sock=listener, ssl=tls, backlog=BACKLOG, start_serving=False
        )

    def _name(self, address: ListenAddress, port: int) -> None:
        if address.path:
            self.urls.append(f"unix{'s' * address.tls}://{address.path}")
            self.names.append((address.path, address.tls))
            return
        host = f"[{address.host}]" if ":" in address.host else address.host
        self.urls.append(f"http{'s' * address.tls}://{host}:{port}")
        self.names.append((f"{host}:{port}", address.tls))
        if len(self.urls) == 1:
            self.port = port

    async def serve(self) -> None:
        """Begin to accept connections."""
        for server in self._servers:
            # A simulated server has no start_serving: it accepts from the start.
            start = getattr(server, "start_serving", None)
            if start is not None:
                await start()

    def close(self) -> None:
        """Stop accepting; open connections are not affected."""
        for server in self._servers:
            server.close()
        for path in self._paths:
            with contextlib.suppress(OSError):
                os.unlink(path)
        self._servers.clear()
        self._paths.clear()
