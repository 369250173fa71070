"""The faults of processes, nodes and workloads fail if they have no effect, and only then."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest
from aiohttp import web

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator

    Test = Callable[[podwire.Cluster, aiohttp.ClientSession], Awaitable[None]]

pytestmark = pytest.mark.slow

TO_BANK = "pod default/client on node-0 → pod default/bank on node-1"


def application() -> web.Application:
    async def page(request: web.Request) -> web.Response:
        await asyncio.sleep(float(request.query.get("wait", 0)))
        return web.Response(text=podwire.current_pod() * int(request.query.get("times", 1)))

    made = web.Application()
    made.router.add_get("/", page)
    return made


def run(test: Test, **settings: Any) -> None:
    """Run a test whose client on node-0 has a pooled connection to ``bank`` on node-1."""

    async def main() -> None:
        async with (
            podwire.Cluster(time="virtual", nodes=4, **settings) as cluster,
            cluster.serve(application, name="bank", port=80, node="node-1"),
            cluster.serve(application, name="spare", port=80, node="node-2"),
            cluster.session(node="node-0", timeout=aiohttp.ClientTimeout(total=3)) as http,
        ):
            assert await fetch(http)
            await test(cluster, http)

    podwire.run(main, time="virtual", seed=1)


async def fetch(http: aiohttp.ClientSession, url: str = "http://bank/") -> str:
    with contextlib.suppress(TimeoutError, aiohttp.ClientError):
        return await (await http.get(url)).text()
    return ""


@contextlib.contextmanager
def missing(*parts: str) -> Generator[None]:
    """Expect the error about a fault without effect, with these parts."""
    with pytest.raises(AssertionError, match="may_miss=True") as raised:
        yield
    for part in parts:
        assert part in str(raised.value)


def test_a_fault_beside_the_traffic_fails() -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession) -> None:
        for block, reason in (
            (cluster.hang("spare"), "had no work"),
            (cluster.slow("spare"), "sent none"),
            (cluster.crash("dns"), "no name was looked up"),
            (cluster.hang("dns"), "no name was looked up"),
            (cluster.hang("node-2"), "held up none"),
            (cluster.slow("node-2"), "held up none"),
            (cluster.incident("dns-race"), "parallel DNS queries"),
            (cluster.mtu("node-2", 576), "passed node-2"),
            (cluster.mtu("node-1", 1400), "had only"),
            (cluster.sysctl("node-2", "net.ipv4.ip_forward", 0), "passed node-2"),
            (cluster.crash("node-3"), "killed none"),
            (cluster.poweroff("node-3"), "killed none"),
        ):
            assert await fetch(http)
            with missing(reason, TO_BANK):
                async with block:
                    assert await fetch(http)
        assert await fetch(http)
        with missing("sent no requests"):
            async with cluster.hang("bank"):
                await asyncio.sleep(1)

    run(test)


def test_a_retransmission_is_an_effect_only_if_its_data_has_not_arrived() -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession) -> None:
        with missing("sent no requests"):
            async with cluster.cut("client", "bank"):
                await asyncio.sleep(1)
        await asyncio.sleep(5)  # the server gets its ACK
        async with cluster.cut("node-0", "node-1"):
            assert not await fetch(http)
        async with cluster.cut("node-0", "node-1"):  # that request is still being repeated
            await asyncio.sleep(10)

    run(test)


def test_a_fault_in_the_way_of_the_traffic_passes() -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession) -> None:
        async with cluster.crash("dns"):
            assert not await fetch(http, "http://spare/")
        for block in (
            cluster.hang("bank"),
            cluster.slow("bank", delay=5),
            cluster.hang("node-1"),
            cluster.sysctl("node-1", "net.ipv4.ip_forward", 0),
            cluster.poweroff("node-1"),
        ):
            await cluster.until(lambda: fetch(http))
            async with block:
                assert not await fetch(http)
        await cluster.until(lambda: fetch(http))
        async with cluster.mtu("node-1", 1000):
            await fetch(http, "http://bank/?times=1000")
        for name in ("spare", "node-2"):
            async with cluster.crash(name):
                await asyncio.sleep(1)

    run(test)


def test_a_freeze_that_holds_up_work_passes_without_a_packet() -> None:
    ticks: list[None] = []

    async def tick() -> None:
        await asyncio.start_server(lambda *_: None, port=80)
        while True:
            await asyncio.sleep(1)
            ticks.append(None)

    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession) -> None:
        pending = asyncio.create_task(fetch(http, "http://bank/?wait=2"))
        await asyncio.sleep(0.5)
        async with cluster.hang("bank"):
            await asyncio.sleep(0.5)
        assert await pending
        async with cluster.impair("client", "bank", delay=0.5):
            pending = asyncio.create_task(fetch(http))
            await asyncio.sleep(0.1)
            async with cluster.hang("bank"):  # the request is on its way
                await asyncio.sleep(1)
            assert await pending
        async with cluster.hang("spare"):
            with contextlib.suppress(podwire.PodwireError):
                await cluster.exec("spare", "true")
        async with cluster.serve(tick, name="clock", node="node-3"):
            for name in ("clock", "node-3"):
                async with cluster.hang(name):
                    before = len(ticks)
                    await asyncio.sleep(5)
                    assert len(ticks) == before

    run(test)


def test_a_disruption_of_nothing_fails() -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession) -> None:
        with missing("no established connection"):
            await cluster.reset("spare")
        assert await cluster.reset("spare", may_miss=True) == 0
        assert await cluster.reset("bank") == 1
        for node in ("node-0", "node-1", "node-3"):
            with missing("evicted none", "pod default/bank on node-1, without a controller"):
                async with cluster.drain(node):
                    await asyncio.sleep(10)
        async with cluster.serve(application, name="shop", port=80, kind="Deployment"):
            name = await cluster.until(lambda: fetch(http, "http://shop/"))
            async with cluster.drain((await cluster.get(f"pod/{name}"))["spec"]["nodeName"]):
                await cluster.wait("deployment/shop")
            await cluster.rollout_restart("deployment/shop")
            await cluster.wait("deployment/shop")
        template = {
            "metadata": {"labels": {"app": "none"}},
            "spec": {"containers": [{"name": "main", "image": "nginx"}]},
        }
        spec = {"replicas": 0, "selector": {"matchLabels": {"app": "none"}}, "template": template}
        empty = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "none"}}
        await cluster.apply([{**empty, "spec": spec}])
        with missing("has no pods"):
            await cluster.rollout_restart("deployment/none")
        with missing("terminating or gone"):
            await cluster.delete_pod("deployment/none")
        assert await cluster.delete_pod("deployment/none", may_miss=True) is None

    run(test)


def test_an_incident_is_judged_by_its_expected_occurrences() -> None:
    async def test(cluster: podwire.Cluster, http: aiohttp.ClientSession) -> None:
        with missing("expected to occur only"):
            async with cluster.incident("invalid-reset", probability=0.5):
                await fetch(http)
        async with cluster.incident("invalid-reset", probability=20):
            await fetch(http)

    run(test)


@pytest.mark.parametrize("network", ["flannel", "calico"])
def test_without_programs_the_clusters_traffic_counts(network: str) -> None:
    async def main() -> None:
        async with podwire.Cluster(time="virtual", nodes=2, network=network) as cluster:
            for block in (cluster.cut("node-1"), cluster.hang("node-1"), cluster.crash("node-1")):
                async with block:
                    await asyncio.sleep(1)
            # Flannel's nodes send each other nothing.
            with missing("sent no requests") if network == "flannel" else contextlib.nullcontext():
                async with cluster.cut("node-0", "node-1"):
                    await asyncio.sleep(1)
            async with cluster.cut("node-0", "node-1"):
                assert await cluster.diagnose()

    podwire.run(main, time="virtual", seed=1)
