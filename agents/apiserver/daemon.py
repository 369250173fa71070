"""Runs the API server: its etcd client, its TLS listener and its background tasks."""

from __future__ import annotations

import asyncio
import functools
import ssl
from typing import TYPE_CHECKING

from aiohttp import web

from podwire.agents.apiserver.assembly import Assembly
from podwire.agents.apiserver.protocol.dates import dated
from podwire.agents.apiserver.rbac.bootstrap import create_defaults
from podwire.agents.apiserver.registry import bootstrap
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import ETCD
from podwire.emulator.host.sockets.listener import BACKLOG, UNIX_BACKLOG, listen_tcp
from podwire.emulator.host.sockets.own_servers import OwnServers
from podwire.emulator.host.sockets.peer_uid import FOR_ALL
from podwire.emulator.kube.apimachinery.request_size import PARSER_LIMITS
from podwire.emulator.net.aio.stack_http import ProxyServer

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.agents.apiserver.inside import InsideAccess
    from podwire.agents.apiserver.storage.epoch import Epoch
    from podwire.agents.apiserver.storage.store import Store
    from podwire.emulator.host.role import RoleEnv

# Idle client connections are closed after this long; kubectl and agents reconnect by themselves.
KEEP_ALIVE_S = 300.0


async def run_apiserver(
    config: ApiServerConfig,
    env: RoleEnv,
    epoch: Epoch,
    listener: socket.socket | None = None,
    inside: InsideAccess | None = None,
    local: socket.socket | None = None,
) -> None:
    """Serve until cancelled.  Raises UsageError for unusable files and a taken port.

    ``listener`` is the socket to serve, if it listens already.  Clients in the same process come
    from ``inside``, and those of this user may use ``local``, where there is no TLS.

    Raises HistoryReplacedError when etcd has other data.  Run it again with the same ``epoch``.
    """
    from podwire.agents.apiserver.storage.compaction import keep_compacting
    from podwire.agents.apiserver.storage.etcd_store import EtcdStore
    from podwire.etcd.client import EtcdClient

    async with (
        EtcdClient(
            config.etcd_endpoints,
            access=config.etcd_access,
            rng=env.rng,
            notices=env.server(ETCD),
            network=OwnServers(env.guard) if config.etcd_is_ours else None,
            history=epoch.history,
        ) as client,
        epoch.history.unbroken(),
        asyncio.TaskGroup() as group,
    ):
        compacting = group.create_task(keep_compacting(client, env.log), name="apiserver.compact")
        store = EtcdStore(client, env.clock.monotonic, epoch)
        await serve(config, env, store, listener, inside, local)
        compacting.cancel()


def listen(config: ApiServerConfig) -> socket.socket:
    """Open the listening socket; raises UsageError if the address cannot be bound."""
    try:
        return listen_tcp(config.listen_host, config.listen_port, guard=FOR_ALL)
    except OSError as error:
        raise UsageError(
            f"API server: cannot listen on {config.listen_host}:{config.listen_port}: "
            f"{error.strerror or error}; is another program using it?"
        ) from None


async def serve(
    config: ApiServerConfig,
    env: RoleEnv,
    store: Store,
    listener: socket.socket | None = None,
    inside: InsideAccess | None = None,
    local: socket.socket | None = None,
) -> None:
    """Serve objects of any store until cancelled."""
    with listener or listen(config) as listener:
        socket_with_tls = functools.partial(
            web.SockSite, sock=listener, ssl_context=tls_context(config), backlog=BACKLOG
        )
        await serve_at(config, env, store, socket_with_tls, inside, local)


async def serve_at(
    config: ApiServerConfig,
    env: RoleEnv,
    store: Store,
    make_site: Callable[[web.BaseRunner], web.BaseSite],
    inside: InsideAccess | None = None,
    local: socket.socket | None = None,
) -> None:
    """Serve objects of any store at any site until cancelled."""
    parts = Assembly(config, env, store)
    async with asyncio.TaskGroup() as group:
        follower = group.create_task(parts.cache.run(), name="apiserver.cache")
        await parts.cache.loaded.wait()
        await create_defaults(parts.objects, config, env.log)
        repair = functools.partial(parts.repair, parts.first_objects())
        await repair()
        await parts.aggregation.register()
        server = ProxyServer(
            dated(parts.handler.handle_http, env.clock.time),
            access_log=None,
            keepalive_timeout=KEEP_ALIVE_S,
            logger=env.log,
            **PARSER_LIMITS,
        )
        runner = web.ServerRunner(server, shutdown_timeout=0.5)
        await runner.setup()
        try:
            await make_site(runner).start()
            if local is not None:
                await web.SockSite(runner, local, backlog=UNIX_BACKLOG).start()
            if inside is not None:
                inside.open(parts.handler, parts.cache, parts.registry, parts.aggregation)
            env.ready(f"https://{parts.address}")
            group.create_task(bootstrap.keep(repair, env.log), name="apiserver.bootstrap")
            group.create_task(parts.aggregation.run(), name="apiserver.aggregation")
            await follower
        finally:
            parts.recorder.flush()
            await parts.close_connections()
            await runner.cleanup()
            parts.workers.close()


def tls_context(config: ApiServerConfig) -> ssl.SSLContext:
    """TLS for the listener; client certificates are optional.  Raises UsageError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_cert_chain(config.tls_cert, config.tls_key)
        context.load_verify_locations(config.client_ca)
    except (OSError, ssl.SSLError) as error:
        raise UsageError(
            f"API server: cannot use {config.tls_cert}, {config.tls_key} or {config.client_ca}: "
            f"{error}"
        ) from error
    context.verify_mode = ssl.CERT_OPTIONAL
    return context
