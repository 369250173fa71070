"""The HTTP CONNECT proxy through which the real API server makes its connections.

kube-apiserver is a process of the host, where the addresses of nodes, pods and Services mean
nothing.  Its egress selector sends each connection here instead, as it would to Konnectivity, over
one private Unix socket for each kind of traffic.  ``egress_routes.py`` decides where a connection
leads.  The proxy then carries opaque bytes: TLS is between the API server and its peer.

The API server shows only the status line of a failed CONNECT, so the reason is written there.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.apiserver.proxy.routes import is_on_loopback
from podwire.agents.apiserver.proxy.tunnel import kubelet_tls, open_tunnel
from podwire.agents.apiserver.upstream.egress_routes import (
    cluster_route,
    parse_connect,
    url_route,
)
from podwire.emulator.base import linux
from podwire.emulator.base.http_head import END_OF_HEAD, encode_head, split_message
from podwire.emulator.host.sockets.listener import UNIX_BACKLOG, UnixListener
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request, unavailable
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.relay import join

if TYPE_CHECKING:
    import logging
    from collections.abc import AsyncIterator, Awaitable, Callable
    from pathlib import Path

    from podwire.agents.apiserver.upstream.egress_routes import OwnRoutes, Route
    from podwire.agents.apiserver.upstream.watched_objects import WatchedObjects
    from podwire.emulator.net.aio.relay import Stream

    FindRoute = Callable[[str, int], Awaitable[Route]]

# The mode of the sockets: a client gets the API server's access to the emulated network.
PRIVATE: Final = 0o600
# Connections of one kind of traffic: one for each exec, followed log, webhook and kubelet in use.
MAX_CONNECTIONS: Final = 4096
# From accepting a connection to its response.  The API server does not limit that itself; this is
# the timeout of its own dialer, and longer than the kubelet's for a pod.
CONNECT_TIMEOUT_S: Final = 30.0
# The API server may know a new pod or endpoint before the proxy's watch has delivered it.
CATCH_UP_S: Final = 1.0


class EgressSockets(NamedTuple):
    """The paths of the proxy's Unix sockets, named like the egress selections that use them."""

    cluster: Path
    controlplane: Path

    @classmethod
    def in_directory(cls, directory: Path) -> EgressSockets:
        """Return the paths in a cluster's socket directory."""
        return cls(directory / "cluster.egress", directory / "url.egress")

    def selector_configuration(self) -> dict[str, Any]:
        """Return the content of the API server's ``--egress-selector-config-file``."""
        selections = []
        for name, path in self._asdict().items():
            transport = {"uds": {"udsName": str(path)}}
            connection = {"proxyProtocol": "HTTPConnect", "transport": transport}
            selections.append({"name": name, "connection": connection})
        return {
            "apiVersion": "apiserver.k8s.io/v1beta1",
            "kind": "EgressSelectorConfiguration",
            "egressSelections": selections,
        }


class EgressProxy:
    """Connects the API server's CONNECT requests to their targets."""

    def __init__(
        self,
        objects: WatchedObjects,
        token: str,
        ca: str,
        log: logging.Logger,
        own_routes: OwnRoutes | None = None,
    ) -> None:
        """``token`` is the kubelets' bearer token, and ``ca`` the path of their CA."""
        self._objects = objects
        self._own_routes = own_routes or {}
        self._authorization = f"Bearer {token}"
        self._tls = kubelet_tls(ca)
        self._log = log

    async def run(self, sockets: EgressSockets) -> None:
        """Serve until cancelled, then close all connections; raises UsageError."""
        async with (
            self._listening(sockets.cluster, self._cluster_route),
            self._listening(sockets.controlplane, self._url_route),
        ):
            await asyncio.get_running_loop().create_future()

    @contextlib.asynccontextmanager
    async def _listening(self, path: Path, find_route: FindRoute) -> AsyncIterator[None]:
        connections: set[asyncio.Task[None]] = set()

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            is_full = len(connections) >= MAX_CONNECTIONS
            serving = self._serve((reader, writer), _reject_as_full if is_full else find_route)
            task = asyncio.create_task(serving, name="egress.connection")
            connections.add(task)
            task.add_done_callback(connections.discard)
            task.add_done_callback(lambda _: writer.close())

        listener = UnixListener(str(path), PRIVATE)
        server = await asyncio.start_unix_server(accept, sock=listener.socket, backlog=UNIX_BACKLOG)
        try:
            yield
        finally:
            listener.unlink()
            server.close()
            for task in connections:
                task.cancel()
            await asyncio.gather(*connections, return_exceptions=True)

    async def _cluster_route(self, host: str, port: int) -> Route:
        if (own := self._own_routes.get((host, port))) is not None:
            return own
        await self._objects.until_synced()
        find = functools.partial(cluster_route, self._objects, host, port)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CATCH_UP_S):
                while True:
                    with contextlib.suppress(StatusError):
                        return find()
                    await self._objects.until_changed()
        return find()

    async def _url_route(self, host: str, port: int) -> Route:
        # The API server may need Podwire's own webhooks before it serves the first list.
        if not is_on_loopback(host):
            await self._objects.until_synced()
        return url_route(self._objects, host, port)

    async def _serve(self, client: Stream, find_route: FindRoute) -> None:
        reader, writer = client
        try:
            target = await self._connect(reader, find_route)
        except StatusError as error:
            self._log.debug("egress: %s", error)
            status_line = f"HTTP/1.1 {error.code} {error}"
            writer.write(encode_head(status_line, [("Content-Length", "0")]))
            return
        writer.write(encode_head("HTTP/1.1 200 OK", []))
        await join(client, target)

    async def _connect(self, reader: asyncio.StreamReader, find_route: FindRoute) -> Stream:
        """Read a request and connect to its target; raises StatusError."""
        step = "reading the request"
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                host, port = await _read_request(reader)
                step = "listing the cluster's nodes, pods and Services"
                route = await find_route(host, port)
                step = _describe(route)
                return await self._open(route)
        except TimeoutError:
            raise StatusError(504, "Timeout", f"{step}: i/o timeout") from None
        except (OSError, UnicodeError) as error:  # the latter for an invalid host name
            raise unavailable(f"{step}: {_cause(error)}") from None

    async def _open(self, route: Route) -> Stream:
        if route.tunnel is None:
            return await asyncio.open_connection(*route.socket)
        reader = asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(reader)
        transport = await open_tunnel(
            route.socket, route.tunnel, self._tls, self._authorization, protocol
        )
        return reader, asyncio.StreamWriter(transport, protocol, reader, asyncio.get_running_loop())


async def _read_request(reader: asyncio.StreamReader) -> tuple[str, int]:
    """Return the host and port of a request, whose size the reader's limit bounds."""
    try:
        head, _ = split_message(await reader.readuntil(END_OF_HEAD))
    except asyncio.IncompleteReadError, asyncio.LimitOverrunError:
        raise bad_request("the request is incomplete or too long") from None
    return parse_connect(head.lines[0])


async def _reject_as_full(host: str, port: int) -> Route:
    raise unavailable(f"the API server already has {MAX_CONNECTIONS} connections")


def _describe(route: Route) -> str:
    if route.tunnel is None:
        return f"dial tcp {join_host_port(*route.socket)}"
    return f"through the kubelet of {route.tunnel.node}"


def _cause(error: OSError | UnicodeError) -> str:
    if isinstance(error, ConnectionError) and (number := linux.errno_of(error)):
        return linux.strerror(number).lower()  # asyncio's own text names no cause
    return str(error) or type(error).__name__
