"""The API half of a hub in front of an API server, and clients that reach it like a node's."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import random
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from yarl import URL

from podwire.cluster.components.hub_relays import client_context
from podwire.cluster.multihost.hub.api.daemon import ApiHub, ApiHubConfig
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.resources import Registry
from podwire.emulator.kube.client.heartbeats import KubeletClient
from podwire.emulator.net.aio.layer import Layer
from podwire.emulator.net.aio.stack_servers import Server, ServerNetwork, Via
from tests.support.apiserver.api_servers import free_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from podwire.emulator.kube.client.config import KubeConfig


@functools.cache
def registry() -> Registry:
    return Registry(load_kinds())


@contextlib.asynccontextmanager
async def api_hub(
    server: KubeConfig, socket: Path, cert: str, key: str, port: int = 0
) -> AsyncIterator[ApiHubConfig]:
    """Run a hub on 127.0.0.1 for the duration of the block."""
    address = ("127.0.0.1", port or free_port())
    config = ApiHubConfig(server, address, str(socket), cert, key, registry())
    ready = asyncio.Event()
    env = RoleEnv(real_clock(), random.Random(1), logging.getLogger("hub"), lambda _: ready.set())
    running = asyncio.create_task(ApiHub(config, env).run(), name="hub")
    running.add_done_callback(lambda _: ready.set())
    try:
        await ready.wait()
        if not running.done():
            yield config
    finally:
        running.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await running


class _NoEmulation:
    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()


def direct(protocol: asyncio.BaseProtocol, server: Server, has_tls: bool) -> Layer:
    """Return the layer of a connection that never moves."""
    return Layer(protocol)


def node_client(hub: ApiHubConfig, token: str = "", *, tls: bool = True) -> KubeletClient:
    """A kubelet's client, at the hub's port or at its Unix socket."""
    url = URL(hub.server.server)
    via = Via(*hub.address, client_context(hub.server.ca_pem), "127.0.0.1")
    server = Server(url.raw_host or "", url.port or 0, "", 0, "" if tls else hub.socket, via)
    network = ServerNetwork(cast("Any", _NoEmulation()), [server], lambda _: False, direct)
    return KubeletClient(replace(hub.server, token=token or hub.server.token), network=network)
