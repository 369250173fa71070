"""Results and errors of the typed API that could mislead a test."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any
from unittest import mock

import pytest

import podwire
from podwire import PodwireError
from podwire.agents.calico.store.mirror import Mirror
from podwire.testing.polling import DaemonDownError, poll_blocking
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", nodes=2, dns=False)


def on(network: str, *values: Any, **settings: Any) -> Any:
    marks = pytest.mark.podwire({"network": {"type": network, **settings}})
    return pytest.param(*values, id=network, marks=marks)


def all_up(sessions: tuple[Any, ...]) -> bool:
    return all(each.up for each in sessions)


@pytest.mark.thorough("flannel", "gossip", "weave")
@pytest.mark.parametrize(
    "daemon",
    [on("calico", "bird"), on("flannel", "flanneld"), on("gossip", "gossip"), on("weave", "weave")],
)
async def test_a_check_cannot_pass_for_lack_of_a_daemon(
    podwire_cluster: Cluster, daemon: str
) -> None:
    cluster, node = podwire_cluster, podwire_cluster.node("node-0")
    is_down = f"node-0/{daemon} is not running"
    async with cluster.crash(f"node-0/{daemon}", may_miss=True):
        for read in (node.sessions(), node.sessions("node-1"), node.routes("192.0.2.0/24")):
            with pytest.raises(PodwireError, match=is_down):
                await read
        assert await node.routes(), "the kernel keeps its routes"
        with pytest.raises(TimeoutError, match=f"the last read has failed: sessions: {is_down}"):
            await cluster.until(node.sessions, all_up, timeout=1)
        waiting = asyncio.create_task(
            cluster.until(node.sessions, lambda found: found and all_up(found), timeout=120)
        )
        await asyncio.sleep(1)
        assert not waiting.done()
    assert "node-1" in [each.peer for each in await waiting]


def test_the_blocking_until_waits_for_a_daemon() -> None:
    read = mock.Mock(side_effect=[DaemonDownError("bird is not running"), ("session",)])
    assert poll_blocking(read, bool, 30) == ("session",)
    read.side_effect = DaemonDownError("bird is not running")
    with pytest.raises(TimeoutError, match="the last read has failed: bird is not running"):
        poll_blocking(read, bool, 0.01)


async def ready_address(cluster: Cluster, name: str) -> str:
    await cluster.apply(pod(name, "node-1"))
    return str((await cluster.wait(f"pod/{name}"))["status"]["podIP"])


@pytest.mark.thorough("flannel", "gossip", "weave")
@pytest.mark.parametrize(
    "_",
    [
        on("calico", 0, blockSize=30),
        on("gossip", 0, subnetLen=29),
        on("flannel", 0),
        on("weave", 0),
    ],
)
async def test_a_ready_pod_is_in_a_subnet_of_its_node(podwire_cluster: Cluster, _: int) -> None:
    for number in range(9):
        address = await ready_address(podwire_cluster, f"p-{number}")
        assert any(address in each for each in await podwire_cluster.node("node-1").subnets())


@pytest.mark.podwire({"network": {"type": "calico", "blockSize": 30}})
async def test_a_block_is_listed_before_the_daemons_know_it(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Mirror, "_apply", lambda self, batch: None)
    addresses = [await ready_address(podwire_cluster, f"p-{number}") for number in range(4)]
    first, second = await podwire_cluster.node("node-1").subnets()
    assert (addresses[0] in first, addresses[-1] in second) == (True, True)


@pytest.mark.podwire({"network": {"type": "calico", "blockSize": 30}})
@pytest.mark.slow
async def test_a_released_block_is_not_listed(podwire_cluster: Cluster) -> None:
    cluster, node = podwire_cluster, podwire_cluster.node("node-1")
    for number in range(9):
        await ready_address(cluster, f"p-{number}")
    assert len(await node.subnets()) == 3
    for number in range(9):
        await cluster.delete(f"pod/p-{number}")
    await cluster.until(node.subnets, lambda blocks: len(blocks) < 3, timeout=3600)


@pytest.mark.podwire(
    {"network": {"type": "calico", "blockSize": 30, "podCIDR": "192.168.0.0/30"}}, nodes=1
)
async def test_a_timeout_has_the_last_warning_of_the_pod(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    for number in range(3):
        await cluster.apply(pod(f"p-{number}", "node-0"))
        await cluster.wait(f"pod/p-{number}")
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": pod()["spec"]}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": labels}, "template": template},
    }
    await cluster.apply([pod("late"), deployment, service("web")])
    warning = "last warning: FailedCreatePodSandBox: .*addresses"
    for wait in (["pod/late"], ["deployment/web"], ["service/web", "served"]):
        with pytest.raises(TimeoutError, match=warning):
            await cluster.wait(*wait, timeout=2)
    with pytest.raises(TimeoutError, match=warning):
        async with cluster.serve(asyncio.Event().wait, name="shop", kind="Deployment"):
            pass


@pytest.mark.parametrize("time", ["real", "virtual"])
def test_run_in_a_running_loop_names_what_works(time: Any) -> None:
    async def main() -> int:
        return 7

    async def cell() -> int:
        with pytest.raises(RuntimeError, match=r"running event loop.*asyncio\.to_thread"):
            podwire.run(main, time=time)
        return await asyncio.to_thread(podwire.run, main, time=time)

    assert asyncio.run(cell()) == 7
