"""The API server over the real etcd protocol: keys, restart, foreign writes, races."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import random
import ssl
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from podwire.agents.apiserver.storage.etcd_store import EtcdStore
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client.rest import EVENT_BATCH
from podwire.etcd.client import EtcdClient
from podwire.etcd.server.config import EtcdConfig
from podwire.etcd.server.daemon import EtcdServer
from tests.support.apiserver.api_servers import TOKEN, RunningApiServer, api_server
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

PODS = "/api/v1/namespaces/default/pods"
SERVICES = "/api/v1/namespaces/default/services"


@pytest.fixture
async def etcd(tmp_path: Path) -> AsyncIterator[EtcdClient]:
    env = RoleEnv(real_clock(), random.Random(1), logging.getLogger("etcd"))
    config = EtcdConfig(listen_port=0, data_dir=str(tmp_path / "etcd"), durability="memory")
    async with (
        EtcdServer(config, env) as server,
        EtcdClient([f"http://127.0.0.1:{server.port}"]) as client,
    ):
        yield client


@contextlib.asynccontextmanager
async def http(world: RunningApiServer) -> AsyncIterator[aiohttp.ClientSession]:
    context = ssl.create_default_context(cafile=world.pki.ca)
    async with aiohttp.ClientSession(
        world.url,
        connector=aiohttp.TCPConnector(ssl=context),
        headers={"Authorization": f"Bearer {TOKEN}"},
    ) as session:
        yield session


async def test_objects_are_json_below_registry_and_survive_a_restart(
    tmp_path: Path, etcd: EtcdClient
) -> None:
    clock = real_clock()
    service = {"metadata": {"name": "s"}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}}
    async with api_server(tmp_path, EtcdStore(etcd, clock.monotonic)) as world, http(world) as c:
        made = await (await c.post(SERVICES, json=service)).json()
        assert (await c.post(PODS, json=pod("a"))).status == 201
    kept = await etcd.get(b"/registry/services/specs/default/s")
    stored = json.loads(kept.kvs[0].value)
    assert str(kept.kvs[0].mod_revision) == made["metadata"]["resourceVersion"]
    assert stored["spec"]["clusterIP"] == made["spec"]["clusterIP"]
    assert "resourceVersion" not in stored["metadata"]
    async with api_server(tmp_path, EtcdStore(etcd, clock.monotonic)) as world, http(world) as c:
        assert (await (await c.get(f"{SERVICES}/s")).json()) == made
        taken = {"nodePort": made["spec"]["ports"][0]["nodePort"], "port": 81}
        clash = {"metadata": {"name": "t"}, "spec": {"type": "NodePort", "ports": [taken]}}
        answer = await (await c.post(SERVICES, json=clash)).json()
        assert answer["message"].endswith("provided port is already allocated")


async def test_a_watch_sees_what_others_write_to_etcd(tmp_path: Path, etcd: EtcdClient) -> None:
    async with (
        api_server(tmp_path, EtcdStore(etcd, real_clock().monotonic)) as world,
        http(world) as c,
    ):
        made = await (await c.post(PODS, json=pod("a"))).json()
        version = made["metadata"]["resourceVersion"]
        async with c.get(PODS, params={"watch": "true", "resourceVersion": version}) as stream:
            await etcd.delete(b"/registry/pods/default/a")
            async with asyncio.timeout(30):
                event = json.loads(await stream.content.readline())
        assert (event["type"], event["object"]["metadata"]["name"]) == ("DELETED", "a")
        assert int(event["object"]["metadata"]["resourceVersion"]) > int(version)


async def test_only_one_concurrent_update_of_a_version_succeeds(
    tmp_path: Path, etcd: EtcdClient
) -> None:
    async with (
        api_server(tmp_path, EtcdStore(etcd, real_clock().monotonic)) as world,
        http(world) as c,
    ):
        made = await (await c.post(PODS, json=pod("a"))).json()

        async def put(i: int) -> int:
            body = {**made, "metadata": {**made["metadata"], "labels": {"by": str(i)}}}
            return (await c.put(f"{PODS}/a", json=body)).status

        codes = sorted(await asyncio.gather(*(put(i) for i in range(8))))
        assert codes == [200] + [409] * 7

        async def patch(i: int) -> int:
            body = {"metadata": {"annotations": {f"k{i}": "v"}}}
            headers = {"Content-Type": "application/merge-patch+json"}
            answer = await c.patch(f"{PODS}/a", data=json.dumps(body), headers=headers)
            return answer.status

        assert set(await asyncio.gather(*(patch(i) for i in range(4)))) == {200}
        final = await (await c.get(f"{PODS}/a")).json()
        assert len(final["metadata"]["annotations"]) == 4


async def test_services_created_concurrently_never_share_a_port_or_address(
    tmp_path: Path, etcd: EtcdClient
) -> None:
    async with (
        api_server(tmp_path, EtcdStore(etcd, real_clock().monotonic)) as world,
        http(world) as c,
    ):

        async def make(i: int) -> tuple[str, int]:
            spec = {"type": "NodePort", "ports": [{"port": 80}]}
            body = {"metadata": {"name": f"s{i}"}, "spec": spec}
            made = await (await c.post(SERVICES, json=body)).json()
            return made["spec"]["clusterIP"], made["spec"]["ports"][0]["nodePort"]

        made = await asyncio.gather(*(make(i) for i in range(30)))
        assert len({ip for ip, _ in made}) == 30
        assert len({port for _, port in made}) == 30


def started(pod: str) -> dict[str, Any]:
    about = {"kind": "Pod", "name": pod, "namespace": "default"}
    return {"metadata": {"name": f"{pod}.1"}, "involvedObject": about, "reason": "Started"}


async def test_responses_to_pod_writes_match_what_was_written(
    tmp_path: Path, etcd: EtcdClient
) -> None:
    merge = {"Content-Type": "application/merge-patch+json"}
    async with (
        api_server(tmp_path, EtcdStore(etcd, real_clock().monotonic)) as world,
        http(world) as c,
    ):

        async def patch(labels: dict[str, str], query: str = "") -> dict[str, Any]:
            body = json.dumps({"metadata": {"labels": labels}})
            answer = await c.patch(f"{PODS}/a{query}", data=body, headers=merge)
            found: dict[str, Any] = await answer.json()
            return found

        spec = {"containers": [{"name": "c", "image": "nginx"}]}
        body = {"metadata": {"name": "a"}, "spec": spec}
        dry = await (await c.post(f"{PODS}?dryRun=All", json=body)).json()
        assert "resourceVersion" not in dry["metadata"]
        made = await (await c.post(PODS, json=body)).json()
        assert made == await (await c.get(f"{PODS}/a")).json()
        assert (await patch({"x": "1"}, "?dryRun=All"))["metadata"]["labels"] == {"x": "1"}
        assert made == await (await c.get(f"{PODS}/a")).json()
        changed = await patch({"x": "2"})
        assert changed["metadata"]["labels"] == {"x": "2"}
        assert changed == await (await c.get(f"{PODS}/a")).json() == await patch({"x": "2"})


async def test_many_events_come_with_one_request(tmp_path: Path, etcd: EtcdClient) -> None:
    headers = {"Content-Type": EVENT_BATCH}
    url = "/api/v1/namespaces/default/events"
    async with (
        api_server(tmp_path, EtcdStore(etcd, real_clock().monotonic)) as world,
        http(world) as c,
    ):

        async def send(url: str, *names: str) -> int:
            body = json.dumps({"items": [started(name) for name in names]})
            return (await c.post(url, data=body, headers=headers)).status

        assert await send(url, "a", "b") == 201
        # One exists already: the others are still created.
        assert await send(url, "b", "c") == 201
        listed = await (await c.get(url)).json()
        events = {event["involvedObject"]["name"]: event for event in listed["items"]}
        assert sorted(events) == ["a", "b", "c"]
        assert all(event["metadata"]["uid"] for event in events.values())
        assert len({events[name]["metadata"]["resourceVersion"] for name in "ab"}) == 1
        kept = await etcd.get(b"/registry/events/default/a.1")
        assert (await etcd.lease_time_to_live(kept.kvs[0].lease)).ttl_s >= 3600
        # Bad ones, and other kinds.
        assert await send(url) == 400
        assert await send(url, *map(str, range(200))) == 400
        assert await send(url, "Not a name") == 422
        assert await send("/api/v1/namespaces/default/pods", "a") == 415


async def test_events_expire_with_a_lease(tmp_path: Path, etcd: EtcdClient) -> None:
    async with (
        api_server(tmp_path, EtcdStore(etcd, real_clock().monotonic)) as world,
        http(world) as c,
    ):
        body = {
            "metadata": {"name": "e"},
            "involvedObject": {"kind": "Pod", "name": "a", "namespace": "default"},
            "reason": "Started",
            "message": "Started container c",
        }
        assert (await c.post("/api/v1/namespaces/default/events", json=body)).status == 201
        kept = await etcd.get(b"/registry/events/default/e")
        status = await etcd.lease_time_to_live(kept.kvs[0].lease)
        assert 3600 <= status.ttl_s <= 3660
        modern = await c.get("/apis/events.k8s.io/v1/namespaces/default/events/e")
        assert (await modern.json())["regarding"]["name"] == "a"
