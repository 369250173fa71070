"""Runs the extensions: their listener, their etcd client and their registration."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web

from podwire.agents.apiserver.assembly import Assembly
from podwire.agents.apiserver.config import alias_groups
from podwire.agents.apiserver.daemon import KEEP_ALIVE_S, tls_context
from podwire.agents.apiserver.protocol.dates import dated
from podwire.agents.apiserver.protocol.disconnects import end_disconnected
from podwire.agents.apiserver.registry.runs import Runs
from podwire.agents.apiserver.server import ApiServer
from podwire.agents.apiserver.storage.etcd_store import EtcdStore
from podwire.agents.apiserver.upstream.egress_routes import Route
from podwire.agents.apiserver.upstream.extensions.aggregated import AggregatedApis
from podwire.agents.apiserver.upstream.extensions.audit import AuditWebhook
from podwire.agents.apiserver.upstream.extensions.copies import Copies
from podwire.agents.apiserver.upstream.extensions.core import api_services, audit, webhooks
from podwire.agents.apiserver.upstream.extensions.definitions import FollowedDefinitions
from podwire.agents.apiserver.upstream.extensions.journal_objects import RealObjects
from podwire.agents.apiserver.upstream.extensions.registration import Registration
from podwire.agents.apiserver.upstream.extensions.root_store import RootStore
from podwire.agents.apiserver.upstream.extensions.webhook import Webhook
from podwire.emulator.base.notices import ETCD
from podwire.emulator.host.sockets.listener import BACKLOG
from podwire.emulator.host.sockets.own_servers import OwnServers
from podwire.emulator.kube.apimachinery.request_size import PARSER_LIMITS
from podwire.emulator.kube.apimachinery.status import StatusError, unauthorized
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.stack_http import ProxyServer
from podwire.etcd.client import EtcdClient

if TYPE_CHECKING:
    import socket
    from collections.abc import AsyncIterator

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.agents.apiserver.storage.store import Store
    from podwire.agents.apiserver.upstream.egress_routes import OwnRoutes
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient


class Extensions:
    """The extensions of one cluster; ``client`` is an administrator's, of the real API server."""

    def __init__(
        self,
        config: ApiServerConfig,
        env: RoleEnv,
        client: RestClient,
        listener: socket.socket,
        warned: webhooks.Warned,
    ) -> None:
        self._config = config
        self._env = env
        self._client = client
        self._listener = listener
        self._warned = warned

        self._may_register = asyncio.Event()
        self._is_registered = asyncio.Event()

    @property
    def address(self) -> str:
        """The listener's host and port."""
        host, port = self._listener.getsockname()[:2]
        return join_host_port(host, port)

    @property
    def routes(self) -> OwnRoutes:
        """The egress proxy's route from the APIServices to the listener."""
        return {(api_services.HOST, api_services.PORT): Route(self._listener.getsockname()[:2])}

    async def register(self) -> None:
        """Start the registration once the API server serves; return when it is in effect."""
        self._may_register.set()
        await self._is_registered.wait()

    async def run(self) -> None:
        """Serve until cancelled.  Start it early: the API server probes aggregated APIs."""
        config, env = self._config, self._env
        async with EtcdClient(
            config.etcd_endpoints,
            access=config.etcd_access,
            rng=env.rng,
            notices=env.server(ETCD),
            network=OwnServers(env.guard) if config.etcd_is_ours else None,
        ) as etcd:
            await self._serve(EtcdStore(etcd, env.clock.monotonic))

    async def _serve(self, store: Store) -> None:
        config, log = self._config, self._env.log
        roots = config.storage_roots
        viewed = [view.prefix for each in roots.values() for view in each.views]
        runs = Runs(store, self._env.clock.time)
        store = RootStore(store, [*(each.root for each in roots.values()), *viewed])
        parts = Assembly(_config_of_parts(config), self._env, store)
        parts.objects.runs = runs
        parts.gate.is_behind_authorizer = True
        configuration = self._webhook_configuration()
        registration = Registration(self._client, config, parts.registry, configuration, log)
        async with asyncio.TaskGroup() as group:
            if roots:
                group.create_task(parts.cache.run(), name="extensions.cache")
                await parts.cache.loaded.wait()
            async with self._listening(parts):
                await self._may_register.wait()
                if roots:
                    definitions = FollowedDefinitions(
                        self._client, parts, roots, registration.update, log
                    )
                    group.create_task(definitions.run(), name="extensions.definitions")
                    await definitions.synced.wait()
                registering = group.create_task(registration.run(), name="extensions.registration")
                await registration.is_available.wait()
                self._is_registered.set()
                await registering

    def _webhook_configuration(self) -> Object:
        return webhooks.configuration(
            f"https://{self.address}",
            Path(self._config.client_ca).read_text(),
            validated_groups=self._config.admissions,
            stored_groups=self._config.storage_roots,
            warned=self._warned,
        )

    @contextlib.asynccontextmanager
    async def _listening(self, parts: Assembly) -> AsyncIterator[None]:
        config, env = self._config, self._env
        copies = Copies(self._client, parts.cache)
        webhook = Webhook(config, parts, copies, self._client)
        objects = RealObjects(self._client, parts.cached_objects, _groups_below_roots(config))
        audit_webhook = AuditWebhook(
            parts.recorder.journal, parts.objects.runs, objects, env.clock.time, env.log
        )
        groups = (*config.storage_roots, *alias_groups(config.storage_roots))
        aggregated = AggregatedApis(self._client, parts, copies, groups, objects)

        async def handle(http: web.BaseRequest) -> web.StreamResponse:
            try:
                if http.transport is None or not http.transport.get_extra_info("peercert"):
                    raise unauthorized()
                if http.path in webhook.checks:
                    return await webhook.serve(http)
                if http.path == audit.PATH:
                    return await audit_webhook.serve(http)
                return await aggregated.serve(http)
            except StatusError as error:
                return ApiServer.failure(error)
            except ConnectionError as error:
                return end_disconnected(http, error)

        # The front proxy's CA has issued only the certificate that the real API server shows.
        assert config.front_proxy is not None
        tls = tls_context(dataclasses.replace(config, client_ca=config.front_proxy.ca))
        server = ProxyServer(
            dated(handle, env.clock.time),
            access_log=None,
            keepalive_timeout=KEEP_ALIVE_S,
            logger=env.log,
            **PARSER_LIMITS,
        )
        runner = web.ServerRunner(server, shutdown_timeout=0.5)
        await runner.setup()
        try:
            await web.SockSite(runner, self._listener, ssl_context=tls, backlog=BACKLOG).start()
            yield
        finally:
            parts.recorder.flush()
            await parts.close_connections()
            await runner.cleanup()
            parts.workers.close()


def _groups_below_roots(config: ApiServerConfig) -> set[str]:
    """Return the groups in which such objects are served, and those in which they are stored."""
    stored = {root.api_version.partition("/")[0] for root in config.storage_roots.values()}
    return {*config.storage_roots, *stored}


def _config_of_parts(config: ApiServerConfig) -> ApiServerConfig:
    """Return the configuration of a built-in API server that only handles forwarded requests."""
    stored = tuple(
        each
        for each in (*config.definitions, *config.default_definitions)
        if each["spec"]["group"] in config.storage_roots
    )
    return dataclasses.replace(
        config,
        tokens={},
        # The real API server forwards no request for metrics without their APIService.
        always_serves_metrics=True,
        # Served even before the definitions are known, and after a user has deleted one.
        default_definitions=stored,
    )
