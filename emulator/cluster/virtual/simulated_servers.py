"""The machines of etcd and the API server in virtual time, on the same segment as the nodes.

So requests to them are packets of the nodes, which get lost, are counted and meet firewalls.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import json
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web

from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.aio.relay import Relays
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.aio.stack_http import StackSite
from podwire.emulator.net.aio.stack_servers import Server, ServerNetwork
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.topology import NIC, mac_of
from podwire.etcd.server.config import EtcdConfig
from podwire.etcd.server.daemon import run_etcd

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.sim.host import SimHost
    from podwire.emulator.net.sim.segment import Segment
    from podwire.emulator.net.sim.world import World

ETCD: Final = "172.17.4.51"
ETCD_PORT: Final = 2379
API_SERVER: Final = "172.17.4.101"
API_PORT: Final = 6443
KUBECONFIG: Final = KubeConfig(f"http://{API_SERVER}:{API_PORT}")


def server_network(network: StackNetwork, is_emulated: Callable[[str], bool]) -> ServerNetwork:
    """How a node's programs reach both servers, by the machine's network or the fabric's."""
    places = ((ETCD, ETCD_PORT), (API_SERVER, API_PORT))
    return ServerNetwork(network, [Server(*each, *each) for each in places], is_emulated)


def start_etcd(world: World, segment: Segment, site: Prefix) -> None:
    """Start an etcd that keeps its data in memory."""
    host = join_to_segment(world, segment, site, "etcd", ETCD, ETCD_PORT)
    config = EtcdConfig(listen_host=ETCD, durability="memory")
    host.spawn(run_etcd(config, world.env("etcd")), name="server")


def join_to_segment(
    world: World, segment: Segment, site: Prefix, name: str, address: str, port: int
) -> SimHost:
    """A machine whose server listens in the fabric, and is reached there and by the nodes."""
    host, network = _machine(world, segment, site, name, address)
    relays = Relays(world.env(f"{name} relay").log)
    dial = functools.partial(world.loop.create_connection, host=address, port=port)

    async def listen() -> None:
        factory = relays.factory(dial, f"relay to {name}")
        server = await network.create_server(factory, address, port)
        await server.serve_forever()

    host.spawn(listen(), name="relay")
    return host


class SimulatedApi:
    """An API server that has Nodes, all namespaces, and the ConfigMaps that somebody writes."""

    def __init__(self) -> None:
        # The names of all Nodes; those who start one, or delete it, change them.
        self.nodes: set[str] = set()
        self._config_maps: dict[str, dict[str, Any]] = {}
        self._versions = itertools.count(1)

    async def answer(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer a request."""
        *_, collection, name = request.path.split("/")
        reads = request.method == "GET"
        if collection == "namespaces" and reads:
            return _json({"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}})
        if collection == "nodes" and reads and name in self.nodes:
            return _json({"kind": "Node", "apiVersion": "v1", "metadata": {"name": name}})
        if collection == "configmaps" and reads and name in self._config_maps:
            return _json(self._config_maps[name])
        if "configmaps" in (collection, name) and request.method in ("POST", "PUT"):
            return self._write(await request.json())
        if not reads or collection in ("nodes", "configmaps"):
            return _refusal(404, "NotFound")
        if "watch" in request.query:
            events = web.StreamResponse(headers={"Content-Type": "application/json"})
            await events.prepare(request)
            # Nothing ever changes.
            await asyncio.get_running_loop().create_future()
        return _json({"kind": "List", "metadata": {"resourceVersion": "1"}, "items": []})

    def _write(self, document: dict[str, Any]) -> web.StreamResponse:
        """Create a ConfigMap, or change the version that the client has read."""
        metadata = document["metadata"]
        known = self._config_maps.get(metadata["name"], {}).get("metadata", {})
        if metadata.get("resourceVersion") != known.get("resourceVersion"):
            return _refusal(409, "Conflict")
        metadata["resourceVersion"] = str(next(self._versions))
        self._config_maps[metadata["name"]] = document
        return _json(document)


def start_api_server(world: World, segment: Segment, site: Prefix) -> SimulatedApi:
    """Start an API server."""
    host, network = _machine(world, segment, site, "controlplane", API_SERVER)
    api = SimulatedApi()

    async def run() -> None:
        runner = web.ServerRunner(web.Server(api.answer, access_log=None))
        await runner.setup()
        await StackSite(runner, network, None, API_PORT).start()
        await asyncio.get_running_loop().create_future()

    host.spawn(run(), name="API server")
    return api


def _refusal(code: int, reason: str) -> web.StreamResponse:
    return _json({"kind": "Status", "code": code, "reason": reason}, code)


def _json(value: object, status: int = 200) -> web.Response:
    return web.Response(text=json.dumps(value), status=status, content_type="application/json")


def _machine(
    world: World, segment: Segment, site: Prefix, name: str, address: str
) -> tuple[SimHost, StackNetwork]:
    host, ip = world.host(name, address), parse_ip(address)
    kernel = Kernel(name, clock=world.clock.monotonic, rng=world.rng(name, "kernel"))
    root = kernel.root
    root.link_add(NIC, "underlay", mac=mac_of(ip))
    root.addr_add(NIC, ip, site.length)
    root.link_set(NIC, up=True)
    segment.plug(host, kernel, ip)
    return host, StackNetwork(root, world.loop)
