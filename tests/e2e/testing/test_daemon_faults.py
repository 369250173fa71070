"""Faults of daemons and servers in a cluster of processes; tests/sim covers every network."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web

from podwire.emulator.base.errors import PodwireError
from tests.support.cluster.daemon_faults import fail_every_daemon, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.e2e


@pytest.mark.podwire(nodes=2, dns=False, network="weave")
async def test_daemons_recover_and_streams_close_with_the_kubelet(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await fail_every_daemon(cluster, "weave", fault_s=0.05)
    session = asyncio.create_task(cluster.exec("web", "sh", "-c", "touch /tmp/begun; sleep 999"))
    await cluster.exec("web", "sh", "-c", "until [ -e /tmp/begun ]; do sleep 0.05; done")
    await sh(cluster, "systemctl stop kubelet")
    for call in (session, cluster.exec("web", "true"), cluster.logs("web")):
        with pytest.raises(PodwireError):
            await asyncio.wait_for(call, 30)


@pytest.mark.podwire(nodes=2)
async def test_servers_and_programs_are_down_or_slow(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster

    async def hello(request: web.Request) -> web.Response:
        return web.Response(text="hello")

    async def seconds_of(name: str) -> float:
        began = time.monotonic()
        async with http.get(f"http://{name}/") as answer:
            assert await answer.text() == "hello"
        return time.monotonic() - began

    app = web.Application()
    app.router.add_get("/", hello)
    timeout, once = aiohttp.ClientTimeout(total=60), {"Connection": "close"}
    async with (
        cluster.serve(app, name="web", port=80, node="node-0"),
        cluster.session(node="node-1", timeout=timeout, headers=once) as http,
    ):
        await seconds_of("web")
        async with cluster.hang("dns"):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(seconds_of("web"), 1)
        async with cluster.slow("dns", delay=0.3):
            assert await seconds_of("web") >= 0.3
        async with cluster.crash("kube-proxy"):
            service = await cluster.get("service/web")
            spec = {"selector": service["spec"]["selector"], "ports": [{"port": 81}]}
            metadata = {"name": "new"}
            await cluster.apply(
                {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
            )
            trace = await cluster.trace("client", "new:81")
            assert not trace.delivered
            assert "node-1/kube-proxy is down (podwire heal)" in str(trace)
            await seconds_of("web")  # the rules stay
        await cluster.delete("service/new")
        async with cluster.crash("controlplane"):
            await seconds_of("web")  # packets do not need it
            with pytest.raises(PodwireError, match="controlplane has crashed"):
                await cluster.trace("client", "web:80")
        async with cluster.slow("etcd", delay=0.2):
            await cluster.apply(
                {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}
            )
            trace = await cluster.trace("client", "web:80")
            assert "etcd is slow: it pauses for 0.2 s at a time" in str(trace)
        async with asyncio.timeout(30), cluster.hang("node-1"):
            for where in ("node-1", "client"):
                with pytest.raises(PodwireError, match="node-1 hangs"):
                    await cluster.exec(where, "hostname")
        async with cluster.slow("node-1", delay=0.2):
            await cluster.exec("node-1", "hostname")
    await cluster.delete("configmap/settings")
    assert "slow" not in str(await cluster.trace("node-0", "node-1"))
