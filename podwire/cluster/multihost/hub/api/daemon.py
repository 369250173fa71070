"""Assembles the hub's half for the API server, and mirrors the server's availability.

When the hub's connection breaks, it resets those of its nodes.  While it connects, their requests
wait, and while the server refuses connections, so does the hub.
"""

from __future__ import annotations

import asyncio
import ssl
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from aiohttp import web
from yarl import URL

from podwire.agents.apiserver.protocol.dates import dated
from podwire.cluster.components.control_plane_process import kubeconfig
from podwire.cluster.components.hub_addresses import api_address, api_socket
from podwire.cluster.multihost.hub.api.listeners import Listeners
from podwire.cluster.multihost.hub.api.requests import Requests
from podwire.cluster.multihost.hub.api.upstream import Upstream
from podwire.cluster.state.credentials import NODE, Credentials
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import API_SERVER, reason_of
from podwire.emulator.base.waits import shielded
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.request_size import PARSER_LIMITS
from podwire.emulator.kube.apimachinery.resources import Registry

if TYPE_CHECKING:
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.config import KubeConfig

RETRY_S: Final = 0.2
# As the API server's.
KEEP_ALIVE_S: Final = 300.0


@dataclass(frozen=True, slots=True)
class ApiHubConfig:
    """``server`` has a token of system:masters; ``socket``, ``cert`` and ``key`` are paths."""

    server: KubeConfig
    address: tuple[str, int]
    socket: str
    cert: str
    key: str
    registry: Registry


async def run(plan: ClusterPlan, env: RoleEnv) -> None:
    """Run the half of this machine's hub until cancelled."""
    credentials, kinds = Credentials.read(plan.pki), load_kinds()
    if beta_versions := plan.spec.era.api_server.beta_versions:
        from podwire.emulator.kube.apimachinery.kinds.releases import kinds_of

        kinds = kinds_of(beta_versions, kinds)
    config = ApiHubConfig(
        kubeconfig(plan, credentials, NODE),
        api_address(plan),
        str(api_socket(plan)),
        str(credentials.kubelet.cert),
        str(credentials.kubelet.key),
        Registry(kinds),
    )
    await ApiHub(config, env).run()


class ApiHub:
    """Serves the API to the nodes of one machine."""

    def __init__(self, config: ApiHubConfig, env: RoleEnv) -> None:
        self._config, self._env = config, env
        # The result of the current attempt to connect; None if it failed.
        self._attempt: asyncio.Future[Upstream | None] = asyncio.get_running_loop().create_future()
        requests = Requests(config.server, config.registry, self._upstream, env)
        self._http = web.Server(
            dated(requests.handle, env.clock.time),
            handler_cancellation=True,
            access_log=None,
            keepalive_timeout=KEEP_ALIVE_S,
            logger=env.log,
            **PARSER_LIMITS,
        )
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.minimum_version = ssl.TLSVersion.TLSv1_2
        tls.load_cert_chain(config.cert, config.key)
        url = URL(config.server.server)
        server = (url.raw_host or "", url.port or 0)
        self._listeners = Listeners(config.address, config.socket, tls, self._http, server, env.log)

    async def run(self) -> None:
        """Serve until cancelled; raises UsageError if an address is taken."""
        notices, server = self._env.server(API_SERVER), self._config.server
        try:
            await self._listen()
            self._env.ready()
            while True:
                try:
                    upstream = await Upstream.connect(server)
                except OSError as error:
                    notices.unreachable(f"{server.server}: {reason_of(error)}")
                    self._attempt.set_result(None)
                    await self._listeners.close()
                    self._reset_clients()
                    await asyncio.sleep(RETRY_S)
                else:
                    notices.answered()
                    self._attempt.set_result(upstream)
                    await self._listen()
                    await upstream.run()
                    self._reset_clients()
                self._attempt = asyncio.get_running_loop().create_future()
        finally:
            await self._listeners.close()
            self._reset_clients()

    async def _listen(self) -> None:
        try:
            await self._listeners.open()
        except OSError as error:
            host, port = self._config.address
            raise UsageError(f"hub: cannot listen on {host}:{port}: {reason_of(error)}") from None

    async def _upstream(self) -> Upstream:
        upstream = await shielded(self._attempt)
        if upstream is None:
            raise ConnectionRefusedError("the API server is unreachable")
        return upstream

    def _reset_clients(self) -> None:
        for connection in self._http.connections:
            if connection.transport is not None:
                connection.transport.abort()
