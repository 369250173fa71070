"""Programs and servers of a cluster that are down or slow, in virtual time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web

from podwire.emulator.base.errors import PodwireError, UsageError

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from podwire import Cluster

NEW_SERVICE = """\
apiVersion: v1
kind: Service
metadata: {name: new}
spec: {selector: {podwire.io/program: shop}, ports: [{port: 80}]}
"""


def config_map(name: str, value: str) -> dict[str, object]:
    metadata = {"name": name}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"is": value}}


async def hello(_: web.Request) -> web.Response:
    return web.Response(text="hello")


async def seconds(work: Awaitable[object]) -> float:
    """How long something takes, in virtual time."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    await work
    return loop.time() - began


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2)
async def test_servers_and_programs_are_down_or_slow(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    app = web.Application()
    app.router.add_get("/", hello)
    timeout = aiohttp.ClientTimeout(total=3)
    async with (
        cluster.serve(app, name="shop", port=80, node="node-0"),
        cluster.session(node="node-1", timeout=timeout, headers={"Connection": "close"}) as http,
    ):

        async def get(name: str = "shop") -> None:
            async with http.get(f"http://{name}/") as answer:
                assert await answer.text() == "hello"

        assert await seconds(get()) < 0.5
        async with cluster.hang("dns"):
            with pytest.raises(TimeoutError):
                await get()
            assert "cluster DNS is not responding" in str(await cluster.trace("client", "shop:80"))
        async with cluster.slow("dns", delay=1):
            assert 1 <= await seconds(get()) < 2.5
        async with cluster.slow("node-0", delay=0.3):
            assert 0.3 <= await seconds(get()) < 0.33
        async with cluster.crash("kube-proxy"):
            await get()  # the rules stay
            selector = (await cluster.get("service/shop"))["spec"]["selector"]
            await cluster.apply(NEW_SERVICE.replace("{podwire.io/program: shop}", str(selector)))
            await cluster.wait("service/new")
            await asyncio.sleep(10)
            with pytest.raises((TimeoutError, aiohttp.ClientError)):
                await get("new")
            trace = await cluster.trace("client", "new:80")
            assert not trace.delivered
            assert "node-1/kube-proxy is down (podwire heal)" in str(trace)
        await asyncio.sleep(1)
        await get("new")
        for server in ("etcd", "controlplane"):
            async with cluster.slow(server, delay=0.5):
                assert 0.5 <= await seconds(cluster.apply(config_map(server, "slow"))) < 5
            async with cluster.hang(server):
                with pytest.raises(TimeoutError):
                    async with asyncio.timeout(5):
                        await cluster.apply(config_map(server, "silent"))
                await get()  # packets need neither
            assert await seconds(cluster.apply(config_map(server, "well"))) < 1
            async with cluster.crash(server):
                await get()
            await cluster.apply(config_map(server, "restarted"))
        for fault, name, said in (
            (cluster.poweroff, "dns", "applies only to nodes, controlplane and etcd"),
            (cluster.hang, "node-7/kube-proxy", "unknown name 'node-7/kube-proxy'"),
        ):
            with pytest.raises(UsageError, match=said):
                async with fault(name):
                    pass
        with pytest.raises(UsageError, match="must be more than 0 s and at most 60 s, got 0 s"):
            async with cluster.slow("dns", delay=0):
                pass


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_nodes_are_traced_while_the_control_plane_hangs(podwire_cluster: Cluster) -> None:
    async with podwire_cluster.hang("controlplane"):
        assert await seconds(podwire_cluster.trace("node-0", "node-1")) < 1
        with pytest.raises(PodwireError, match="only nodes and addresses can be traced"):
            await podwire_cluster.trace("node-0", "web")
