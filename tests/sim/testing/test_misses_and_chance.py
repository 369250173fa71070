"""The endpoint that kube-proxy happens to choose does not decide whether a fault has missed."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

import pytest

import podwire
from tests.sim.testing.test_missed_faults import fetch, missing, pod

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

pytestmark = pytest.mark.slow

SEEDS: Final = [0, *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(1, 10))]
# Until the resolver has repeated a lost query.
RETRY_S: Final = 6
# Each round has new choices.
ROUNDS: Final = 3


def service(name: str) -> dict[str, Any]:
    spec = {"selector": {"app": name}, "ports": [{"port": 80}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def run(test: Callable[[podwire.Cluster], Awaitable[None]], seed: int) -> None:
    """Run a test with a DNS pod and a replica of ``web`` on each of two nodes."""

    async def main() -> None:
        async with podwire.Cluster(time="virtual", nodes=2) as cluster:
            pods = [pod("shop", "node-0"), pod("local", "node-0"), pod("remote", "node-1")]
            pods += [pod(f"web-{number}", f"node-{number}", "web") for number in (0, 1)]
            await cluster.apply([*pods, *map(service, ("local", "remote", "web"))])
            for each in pods:
                await cluster.wait(f"pod/{each['metadata']['name']}")
            await cluster.until(lambda: cluster.trace("shop", "web:80"))
            async with cluster.session(pod="shop"):
                await test(cluster)

    podwire.run(main, time="virtual", seed=seed)


async def connect(cluster: podwire.Cluster, host: str) -> bool:
    """Open and close a connection, with too little time to repeat a lookup."""

    async def attempt() -> bool:
        with contextlib.suppress(OSError):
            async with asyncio.timeout(1):
                _, writer = await asyncio.open_connection(host, 80)
            writer.close()
            return True
        return False

    return await cluster.call(attempt, pod="shop")


@pytest.mark.parametrize("seed", SEEDS)
def test_a_lookup_neither_hides_a_miss_nor_causes_one(seed: int) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        outcomes = set()
        while len(outcomes) < 2:
            with pytest.raises(AssertionError, match="Lookups do not count") as raised:
                async with cluster.cut("node-0", "node-1"):
                    is_connected = await connect(cluster, "local")
            assert is_connected or "it matched only DNS lookups" in str(raised.value)
            outcomes.add(is_connected)
            await asyncio.sleep(RETRY_S)
        for _ in range(ROUNDS):
            with missing("Lookups do not count"):
                async with cluster.mtu("node-1", 576):
                    await connect(cluster, "local")
            async with cluster.cut("node-0", "node-1"):
                assert not await connect(cluster, "remote")
            await asyncio.sleep(RETRY_S)

    run(test, seed)


@pytest.mark.parametrize("seed", SEEDS)
def test_lookups_count_for_a_fault_that_is_about_them(seed: int) -> None:
    async def look_up() -> None:
        await asyncio.get_running_loop().getaddrinfo("local", 80)

    async def test(cluster: podwire.Cluster) -> None:
        for _ in range(ROUNDS):
            for block in (
                cluster.impair("shop", delay="1ms"),
                cluster.impair("shop", "node-1", delay="1ms", port=53),
                cluster.impair("deployment/coredns#0", delay="1ms", namespace="kube-system"),
            ):
                async with block:
                    await cluster.call(look_up, pod="shop")

    run(test, seed)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_new_connection_could_have_gone_to_any_endpoint(seed: int) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        address = (await cluster.get("service/web"))["spec"]["clusterIP"]
        for _ in range(ROUNDS):
            for block in (
                cluster.cut("web-1"),
                cluster.cut("shop", "web-1"),
                cluster.impair("node-0", "node-1", delay="1ms"),
                cluster.hang("web-1"),
                cluster.slow("web-1"),
                cluster.slow("node-1", delay=0.1),
                cluster.sysctl("node-1", "net.ipv4.ip_forward", 0),
            ):
                async with block:
                    await connect(cluster, address)
            for block in (cluster.cut("remote", "web-1"), cluster.impair("web-1", mtu=1400)):
                with missing():
                    async with block:
                        assert await fetch(cluster, host=address)

    run(test, seed)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_pooled_connection_stays_with_its_endpoint(seed: int) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.session(pod="shop") as http:
            await (await http.get("http://web/")).read()
            with pytest.raises(AssertionError, match="these connections") as raised:
                await cluster.reset("shop", "remote")
            used, other = ("web-0", "web-1") if "web-0" in str(raised.value) else ("web-1", "web-0")
            assert f"pod default/shop on node-0 → pod default/{used} on" in str(raised.value)
            for block in (cluster.cut(other), cluster.hang(other), cluster.slow(other)):
                with missing(f"→ pod default/{used}"):
                    async with block:
                        await (await http.get("http://web/")).read()

    run(test, seed)
