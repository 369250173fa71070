"""``Cluster.call`` and ``exec`` in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from podwire import Cluster, PodwireError, UsageError, current_pod

pytestmark = pytest.mark.podwire(time="virtual", nodes=1)


async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(b"hello")
    writer.close()


async def fetch(host: str) -> tuple[str | None, bytes]:
    reader, writer = await asyncio.open_connection(host, 80)
    greeting = await reader.read()
    writer.close()
    return current_pod(), greeting


async def test_a_call_returns_or_raises_and_leaves_nothing(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    async with cluster.serve(greet, name="web", port=80):
        assert await cluster.call(fetch, "localhost", pod="web") == ("web", b"hello")
        await asyncio.sleep(5)  # the pod must still be ready afterwards
        both = await asyncio.gather(cluster.call(fetch, "web"), cluster.call(fetch, "web"))
        assert both == [("call-0", b"hello"), ("call-1", b"hello")]
    with pytest.raises(ConnectionRefusedError):
        await cluster.call(fetch, "localhost")
    for wrong in (current_pod, None):
        with pytest.raises(UsageError, match="expected an 'async def' function"):
            await cluster.call(wrong)
    with pytest.raises(PodwireError, match="not found"):
        await cluster.get("pod/call-0")


async def test_calls_share_a_pod_until_the_last_one_ends(podwire_cluster: Cluster) -> None:
    calls = [podwire_cluster.call(asyncio.sleep, each, each, pod="shared") for each in (0, 3, 3)]
    assert await asyncio.gather(*calls) == [0, 3, 3]
    with pytest.raises(PodwireError, match="not found"):
        await podwire_cluster.get("pod/shared")


async def test_a_call_finds_the_pods_of_a_workload(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    async with cluster.serve(greet, name="web", port=80, replicas=2, kind="Deployment"):
        names = ("deployment/web#0", "deployment/web#1", "service/web")
        first, second, either = [
            (await cluster.call(fetch, "localhost", pod=name))[0] for name in names
        ]
        assert first != second
        assert either in (first, second)
        with pytest.raises(UsageError, match="has no replica #2"):
            await cluster.call(fetch, "localhost", pod="deployment/web#2")
        assert await cluster.delete_pod("deployment/web#1") == second


async def test_a_call_dies_with_its_pod_and_is_not_repeated(podwire_cluster: Cluster) -> None:
    cluster, starts = podwire_cluster, asyncio.Queue[None]()

    async def endless() -> None:
        starts.put_nowait(None)
        await asyncio.Event().wait()

    for delay_s in (0, 1):
        call = asyncio.create_task(cluster.call(endless, pod="caller"))
        await starts.get()
        await asyncio.sleep(delay_s)
        async with cluster.crash("caller"):
            pass
        with pytest.raises(PodwireError, match="pod/caller stopped before the function returned"):
            await call
        assert starts.empty()


async def test_a_node_in_place_of_a_pod_is_rejected(podwire_cluster: Cluster) -> None:
    with pytest.raises(UsageError, match="pass node='node-0' instead"):
        await podwire_cluster.call(asyncio.sleep, 0, pod="node-0")


async def test_exec_checks_the_exit_code_on_request(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.exec("node-0", "kubectl", "run", "web", "--image=nginx", check=True)
    await cluster.wait("pod/web")
    for where in ("node-0", "web"):
        assert (await cluster.exec(where, "cat", "/missing")).exit_code == 1
        with pytest.raises(PodwireError, match=r"cat /missing exited with 1\n.*No such file"):
            await cluster.exec(where, "cat", "/missing", check=True)
