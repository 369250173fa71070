"""``chaos()`` notices the containers that fail by themselves."""

from __future__ import annotations

import asyncio

import pytest

from podwire import Cluster, PodwireError

pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False)


async def test_a_container_that_nothing_restarts_fails_the_block(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    for name, seconds in (("killed", 999), ("dies", 20)):
        command = ["sh", "-c", f"sleep {seconds}; echo no quorum; exit 3"]
        container = {"name": "main", "image": "busybox", "command": command}
        spec = {"containers": [container], "restartPolicy": "Never"}
        await cluster.apply(
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        )
        await cluster.wait(f"pod/{name}")
    async with cluster.chaos(targets="killed", faults="crash"):
        await asyncio.sleep(1)
    with pytest.raises(PodwireError, match=r"(?s)pod/dies exited with code 3.*no quorum"):
        async with cluster.chaos(faults="cut"):
            await asyncio.sleep(25)


async def start_failing_pod(cluster: Cluster, name: str, *lifetimes_s: int) -> None:
    containers = [
        {"name": f"c{each}", "image": "busybox", "command": ["sh", "-c", f"sleep {each}; exit 3"]}
        for each in lifetimes_s
    ]
    spec = {"containers": containers, "restartPolicy": "Never"}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    )
    await cluster.wait(f"pod/{name}")


@pytest.mark.filterwarnings("error")
async def test_an_awaited_exit_is_accepted(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    conditions = {
        "phase": "jsonpath={.status.phase}=Failed",
        "code": "jsonpath={.status.containerStatuses[0].state.terminated.exitCode}=3",
        "unready": "condition=Ready=False",
    }
    for name in conditions:
        await start_failing_pod(cluster, name, 10)
    async with cluster.chaos(faults="cut"):
        await asyncio.gather(
            *(cluster.wait(f"pod/{name}", conditions[name]) for name in conditions)
        )


async def test_an_exit_that_was_polled_is_accepted(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    for name in ("polled", "raised"):
        await start_failing_pod(cluster, name, 5)
    async with cluster.chaos(faults="cut"):
        with pytest.raises(PodwireError, match="code 3"):
            await cluster.wait("pod/raised", "jsonpath={.status.phase}=Succeeded")
        assert (await cluster.get("pod/polled"))["status"]["phase"] == "Failed"


async def test_other_waits_excuse_no_exit(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start_failing_pod(cluster, "pair", 3, 8)

    async def await_only_the_first() -> None:
        async with cluster.chaos(faults="cut"):
            await cluster.wait("pod/pair", "condition=Ready=False")
            await asyncio.sleep(10)
            await cluster.wait("pod/pair", "create")
            with pytest.raises(PodwireError):
                await cluster.call(asyncio.sleep, 0, pod="pair")

    with pytest.raises(PodwireError, match="pod/pair exited with code 3, although"):
        await await_only_the_first()


@pytest.mark.filterwarnings("error")
async def test_a_pod_that_is_created_in_the_block_may_fail(podwire_cluster: Cluster) -> None:
    async with podwire_cluster.chaos(targets="node-0", faults="delay"):
        await start_failing_pod(podwire_cluster, "once", 5)
        await asyncio.sleep(10)
    assert (await podwire_cluster.get("pod/once"))["status"]["phase"] == "Failed"
