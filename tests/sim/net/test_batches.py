"""A kubelet's batched writes get the same responses as separate requests."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import msgpack
import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.kube.client.batches import BATCH_PATH, BATCH_TYPE, BatchingClient
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import NODES, PODS
from podwire.emulator.kube.client.rest import RawResponse
from podwire.emulator.net.sim.world import World, simulate
from tests.support.apiserver.virtual_access import access_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from podwire.emulator.kube.client.rest import RestClient

STATUS = "/api/v1/namespaces/default/pods/{}/status"
NO_SERVER = KubeConfig("http://unused.invalid")
MERGE = "application/merge-patch+json"


class Recording(BatchingClient):
    """Records the requests and their times; ``server`` responds instead of the real one."""

    def __init__(self, config: KubeConfig = NO_SERVER, server: Any = None) -> None:
        super().__init__(config, max_inflight=2)
        self.paths: list[str] = []
        self._server = server

    async def _once(self, method: str, path: str, *rest: Any) -> RawResponse:
        self.paths.append(path)
        if self._server is not None:
            return await self._server(path, rest[1])
        return await super()._once(method, path, *rest)

    async def say(self, pod: str) -> str:
        """Write a status; returns what was stored, or the error's code."""
        body = {"status": {"message": f"of {pod}"}}
        try:
            stored = await self.patch(PODS, "default", pod, body, subresource="status")
        except ApiError as error:
            return str(error.status)
        return stored["status"]["message"]


def run_scenario(
    folder: Path, scenario: Callable[[VirtualCluster, RestClient], Awaitable[None]]
) -> None:
    """With RBAC, and the pods a and b on the node far, and c on another one."""

    async def run(world: World) -> None:
        cluster = await VirtualCluster.start(
            world, load_spec(None, nodes=1, dns=False, rbac=True), folder
        )
        async with cluster.make_client() as admin:
            for name, node in {"a": "far", "b": "far", "c": "other"}.items():
                spec = {"nodeName": node, "containers": [{"name": "web", "image": "nginx"}]}
                meta = {"name": name, "namespace": "default"}
                await admin.create(PODS, {"metadata": meta, "spec": spec})
            await scenario(cluster, admin)

    simulate(run)


@pytest.mark.slow
def test_each_write_in_a_batch_is_authorized_and_answered_separately(tmp_path: Path) -> None:
    async def scenario(cluster: VirtualCluster, admin: RestClient) -> None:
        async with Recording(access_of(cluster, "system:node:far")) as client:
            assert await asyncio.gather(*map(client.say, "acb")) == ["of a", "403", "of b"]
            assert await client.say("a") == "of a"
            assert client.paths == [BATCH_PATH, STATUS.format("a")]
        assert "message" not in (await admin.get(PODS, "default", "c"))["status"]
        async with Recording(cluster.admin) as client:
            assert await asyncio.gather(*map(client.say, "xc")) == ["404", "of c"]

    run_scenario(tmp_path, scenario)


@pytest.mark.slow
def test_an_invalid_batch_is_rejected_as_a_whole(tmp_path: Path) -> None:
    good = ["PATCH", STATUS.format("a"), MERGE, b'{"status": {"message": "done"}}']
    wrong = [
        [good, ["GET", "/api/v1/secrets", MERGE, b""]],
        [good, ["DELETE", "/api/v1/namespaces/default/pods/a%2Fproxy", MERGE, b""]],
        [good, ["POST", BATCH_PATH, BATCH_TYPE, b""]],
        [good, good[:3]],
        [good, 7],
        [good] * 33,
        {"items": 1},
    ]

    async def scenario(cluster: VirtualCluster, admin: RestClient) -> None:
        for body in (*map(msgpack.packb, wrong), b"", b"\xc1", b"\x91" * 5000):
            answer = await admin.raw(
                "POST", BATCH_PATH, body=body, headers={"Content-Type": BATCH_TYPE}
            )
            assert answer.status == 400, body
        assert "message" not in (await admin.get(PODS, "default", "a"))["status"]

    run_scenario(tmp_path, scenario)


STORED = b'{"status": {"message": "stored"}}'


async def slow_server(path: str, data: bytes | None) -> RawResponse:
    await asyncio.sleep(1)
    if path != BATCH_PATH:
        return RawResponse(200, {}, STORED)
    return RawResponse(200, {}, msgpack.packb([(200, {}, STORED)] * len(msgpack.unpackb(data))))


def test_many_pod_writes_share_few_requests_and_heartbeats_do_not_wait() -> None:
    async def scenario(world: World) -> None:
        client = Recording(server=slow_server)
        writes = asyncio.gather(*(client.say(f"pod-{number}") for number in range(100)))
        await asyncio.sleep(0.5)
        await client.patch(NODES, "", "far", {})
        assert world.loop.time() == pytest.approx(1.5)
        assert await writes == ["stored"] * 100
        assert client.paths.count(BATCH_PATH) == 4

    simulate(scenario)


def test_a_cancelled_write_is_not_sent_and_affects_no_other() -> None:
    async def scenario(world: World) -> None:
        client = Recording(server=slow_server)
        first = asyncio.create_task(client.say("a"))
        await asyncio.sleep(0.1)
        second, third = (asyncio.create_task(client.say(pod)) for pod in "bc")
        await asyncio.sleep(0.1)
        first.cancel()
        second.cancel()
        assert await third == "stored"
        assert client.paths == [STATUS.format("a"), STATUS.format("c")]

    simulate(scenario)


def test_an_older_server_gets_single_requests() -> None:
    async def server(path: str, data: bytes | None) -> RawResponse:
        return RawResponse(404, {}, b"") if path == BATCH_PATH else RawResponse(200, {}, STORED)

    async def scenario(world: World) -> None:
        client = Recording(server=server)
        for _ in range(2):
            assert await asyncio.gather(*map(client.say, "ab")) == ["stored"] * 2
        assert client.paths.count(BATCH_PATH) == 1

    simulate(scenario)


def test_a_lost_request_fails_all_its_writes() -> None:
    async def server(path: str, data: bytes | None) -> RawResponse:
        raise ApiUnreachableError("gone", sent=True)

    async def scenario(world: World) -> None:
        client = Recording(server=server)
        errors = await asyncio.gather(*map(client.say, "ab"), return_exceptions=True)
        assert [str(error) for error in errors] == ["gone"] * 2

    simulate(scenario)
