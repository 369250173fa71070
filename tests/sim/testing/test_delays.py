"""In a ``serve`` block, the seed draws the delays of pods' starts and of endpoints."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web

import podwire
from podwire.emulator.base.delays import ENDPOINTS_UPDATE, POD_START
from podwire.testing.forwarding import PATIENCE_S
from tests.support.workloads import deployment, server, service

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable

pytestmark = pytest.mark.slow

REQUESTS_PER_S = 20
PRE_STOP = {"lifecycle": {"preStop": {"sleep": {"seconds": 2}}}}
# The control plane and the kubelet take this long without delays.
WORK_S = 0.1


def shop() -> web.Application:
    async def handle(_: web.Request) -> web.Response:
        return web.Response(text=podwire.current_pod())

    app = web.Application()
    app.router.add_get("/", handle)
    return app


def now() -> float:
    return asyncio.get_running_loop().time()


def simulate[T](seed: int, scenario: Callable[[podwire.Cluster], Awaitable[T]]) -> T:
    async def main() -> T:
        async with podwire.Cluster(time="virtual", nodes=2, dns=False) as cluster:
            return await scenario(cluster)

    return podwire.run(main, time="virtual", seed=seed)


@contextlib.asynccontextmanager
async def client(cluster: podwire.Cluster, node: str) -> AsyncGenerator[aiohttp.ClientSession]:
    options = {"headers": {"Connection": "close"}, "timeout": aiohttp.ClientTimeout(total=5)}
    async with cluster.session(pod=f"on-{node}", node=node, **options) as http:
        yield http


async def url_of(cluster: podwire.Cluster, name: str) -> str:
    return f"http://{(await cluster.get(f'service/{name}'))['spec']['clusterIP']}/"


async def ask(http: aiohttp.ClientSession, url: str) -> str | None:
    """Return the pod that has answered, or None for a lost request."""
    try:
        async with http.get(url) as response:
            return await response.text()
    except aiohttp.ClientError, TimeoutError:
        return None


def rollout(seed: int, **fields: object) -> list[str | None]:
    """Return the answers during a rollout of three replicas, until the old ones are gone."""

    async def scenario(cluster: podwire.Cluster) -> list[str | None]:
        async def replace_pods() -> None:
            await cluster.rollout_restart("deployment/shop")
            await cluster.wait("deployment/shop")
            for name in old:
                await cluster.wait(name, "delete")

        async with cluster.serve(shop, image="shop"), client(cluster, "node-0") as http:
            probe = {"httpGet": {"path": "/", "port": "http"}, "periodSeconds": 1}
            web_server = server(readinessProbe=probe, **fields)
            await cluster.apply([deployment("shop", web_server, replicas=3), service("shop")])
            await cluster.wait("deployment/shop")
            listing = "kubectl get pods -l app=shop -o name"
            old = (await cluster.exec("node-0", *listing.split(), check=True)).stdout.split()
            url, requests = await url_of(cluster, "shop"), []
            async with asyncio.TaskGroup() as group:
                replacing = group.create_task(replace_pods())
                while not replacing.done():
                    requests.append(group.create_task(ask(http, url)))
                    await asyncio.sleep(1 / REQUESTS_PER_S)
            return [each.result() for each in requests]

    return simulate(seed, scenario)


SEEDS = pytest.mark.parametrize(
    "seeds", [range(2), range(100, 140)], ids=["few-seeds", "many-seeds"]
)


@SEEDS
@pytest.mark.thorough("many-seeds")
def test_a_rollout_without_pre_stop_loses_a_request_for_nine_seeds_in_ten(seeds: range) -> None:
    lost = [rollout(seed).count(None) for seed in seeds]
    print("lost requests by seed:", lost)
    assert sum(map(bool, lost)) >= 0.9 * len(seeds)


@SEEDS
@pytest.mark.thorough("many-seeds")
def test_a_rollout_with_pre_stop_loses_no_request(seeds: range) -> None:
    answers = [rollout(seed, **PRE_STOP) for seed in seeds]
    print("requests:", sum(map(len, answers)))
    assert [each.count(None) for each in answers] == [0] * len(seeds)


@SEEDS
@pytest.mark.thorough("many-seeds")
def test_every_node_forwards_to_the_ready_pods_after_serve_and_wait(seeds: range) -> None:
    async def scenario(cluster: podwire.Cluster) -> None:
        async def answers(name: str, times: int = 1) -> set[str | None]:
            url = await url_of(cluster, name)
            return {*await asyncio.gather(*(ask(each, url) for each in clients * times))}

        async with (
            client(cluster, "node-0") as first,
            client(cluster, "node-1") as second,
            cluster.serve(shop, name="outer", port=80, replicas=2),
        ):
            clients = [first, second]
            assert await answers("outer") <= {"outer-0", "outer-1"}

            await cluster.delete("pod/outer-0")
            await cluster.wait("pod/outer-0", "delete")
            assert await answers("outer", 4) == {"outer-1"}

            async with cluster.serve(shop, name="inner", port=80, kind="Deployment"):
                (old,) = await answers("inner")
                await cluster.rollout_restart("deployment/inner")
                await cluster.wait("deployment/inner")
                (new,) = await answers("inner", 4)
                assert len({old, new, None}) == 3

            nginx = {**server("nginx"), "ports": [{"name": "http", "containerPort": 80}]}
            await cluster.apply([deployment("nginx", nginx), service("nginx")])
            await cluster.wait("deployment/nginx")
            assert None not in await answers("nginx")

            async with cluster.serve(shop, image="shop"):
                await cluster.apply([deployment("shop", server()), service("shop")])
                await cluster.wait("deployment/shop")
                assert None not in await answers("shop")

    for seed in seeds:
        simulate(seed, scenario)


async def start_s(cluster: podwire.Cluster, name: str) -> float:
    """Return the time from a new Deployment to the return of ``wait``; it has no Service."""
    began_at = now()
    await cluster.apply([deployment(name, server("nginx"))])
    await cluster.wait(f"deployment/{name}")
    return now() - began_at


def test_the_seed_decides_how_long_a_pod_starts_in_a_block() -> None:
    async def scenario(cluster: podwire.Cluster) -> float:
        assert await start_s(cluster, "before") < WORK_S
        async with cluster.serve(shop, name="shop", port=80):
            inside_s, began_at = await start_s(cluster, "inside"), now()
            async with client(cluster, "node-0"):
                assert now() - began_at < WORK_S
        assert await start_s(cluster, "after") < WORK_S
        return inside_s

    first, again, other = (simulate(seed, scenario) for seed in (1, 1, 2))
    assert first == again != other
    assert all(POD_START.min_s < each < POD_START.max_s + WORK_S for each in (first, other))


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_each_node_drops_an_endpoint_after_its_own_delay(
    podwire_cluster: podwire.Cluster,
) -> None:
    async def stale_s(node: str) -> float:
        rules = functools.partial(podwire_cluster.exec, node, "iptables-save", "-t", "nat")
        await podwire_cluster.until(rules, lambda found: address not in found.stdout)
        return now() - began_at

    async with podwire_cluster.serve(shop, name="shop", port=80, replicas=2):
        address = (await podwire_cluster.get("pod/shop-0"))["status"]["podIP"] + ":80"
        began_at = now()
        await podwire_cluster.delete("pod/shop-0")
        first, second = await asyncio.gather(*map(stale_s, podwire_cluster.nodes))
    assert abs(first - second) > 0.02
    for each in (first, second):
        assert ENDPOINTS_UPDATE.min_s < each < ENDPOINTS_UPDATE.max_s + WORK_S


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
@pytest.mark.parametrize("fault", ["crash", "cut"])
async def test_a_node_that_a_fault_holds_up_does_not_fail_a_wait(
    podwire_cluster: podwire.Cluster, fault: str
) -> None:
    cluster = podwire_cluster
    async with (
        cluster.serve(shop, name="shop", port=80, kind="Deployment", node="node-0"),
        cluster.crash("node-1/kube-proxy", may_miss=True)
        if fault == "crash"
        else cluster.cut("node-1", "controlplane", may_miss=True),
    ):
        began_at = now()
        await cluster.rollout_restart("deployment/shop")
        await cluster.wait("deployment/shop")
        assert now() - began_at < POD_START.max_s + PATIENCE_S + 2 * WORK_S


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_timeout_says_that_only_the_forwarding_is_missing(
    podwire_cluster: podwire.Cluster,
) -> None:
    async with podwire_cluster.serve(shop, name="shop", port=80, grace_period=0):
        await podwire_cluster.delete("pod/shop")
        with pytest.raises(TimeoutError, match="pod/shop: delete, but not all nodes forward"):
            await podwire_cluster.wait("pod/shop", "delete", timeout=ENDPOINTS_UPDATE.min_s)
