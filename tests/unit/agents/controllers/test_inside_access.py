"""Controllers and scheduler in the API server's process: same results, without its port."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.apiserver.inside import InsideAccess
from podwire.agents.apiserver.storage.entries import decode
from podwire.agents.controllers import ControllersConfig, run_controllers
from podwire.agents.scheduler import SchedulerConfig, run_scheduler
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    DEPLOYMENTS,
    ENDPOINTSLICES,
    EVENTS,
    NODES,
    PODS,
    SERVICES,
)
from tests.support.apiserver.api_servers import TOKEN, api_server
from tests.support.apiserver.kube_fakes import FakeKubelet
from tests.support.waiting import until
from tests.unit.agents.controllers.test_daemon import deployment, node

if TYPE_CHECKING:
    from pathlib import Path

    from aiohttp import web

    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.emulator.kube.client.rest import RestClient

# No server listens there.
CONFIG = KubeConfig("https://127.0.0.1:1", token=TOKEN)


def check_unchanged(cache: Cache) -> None:
    """What all share of the cache is still what is stored."""
    checked = 0
    for bucket in cache._buckets.values():
        for entry in bucket.entries.values():
            if entry._obj is not None:
                stored = decode(entry.value)
                assert stored is not None
                stored.setdefault("metadata", {})["resourceVersion"] = str(entry.revision)
                assert entry._obj == stored, entry.key
                checked += 1
    assert checked > 20


async def ready_endpoints(client: RestClient) -> int:
    slices = (await client.list(ENDPOINTSLICES, "default")).items
    return sum(
        bool(endpoint["conditions"]["ready"])
        for piece in slices
        if piece["metadata"]["name"].startswith("web-")
        for endpoint in piece["endpoints"] or ()
    )


@pytest.mark.slow
async def test_a_deployment_lives_and_shared_objects_stay_as_they_are(tmp_path: Path) -> None:
    inside = InsideAccess()
    env = RoleEnv(real_clock(), random.Random(7))
    async with api_server(tmp_path, inside=inside), inside.client(CONFIG) as client:
        for number in range(3):
            await client.create(NODES, node(f"node-{number}"))
        with contextlib.suppress(asyncio.CancelledError):
            async with asyncio.TaskGroup() as group:
                tasks = [
                    group.create_task(
                        run_controllers(
                            ControllersConfig(CONFIG, root_ca_pem="CA", connect=inside.client), env
                        )
                    ),
                    group.create_task(
                        run_scheduler(SchedulerConfig(CONFIG, connect=inside.client), env)
                    ),
                    group.create_task(FakeKubelet(client).run()),
                ]
                spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
                meta = {"name": "web", "namespace": "default"}
                await client.create(SERVICES, {"metadata": meta, "spec": spec})
                await client.create(DEPLOYMENTS, deployment("web", 5))
                async with asyncio.timeout(30):
                    while await ready_endpoints(client) != 5:
                        await asyncio.sleep(0.01)
                    await client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 2}})
                    while await ready_endpoints(client) != 2:
                        await asyncio.sleep(0.01)
                    reasons = [e["reason"] for e in (await client.list(EVENTS, "default")).items]
                    assert reasons.count("SuccessfulDelete") <= 3
                    assert inside._served is not None
                    check_unchanged(inside._served.cache)
                    await client.delete(DEPLOYMENTS, "default", "web")
                    while (await client.list(PODS, "default")).items:
                        await asyncio.sleep(0.01)
                for task in tasks:
                    task.cancel()


async def requests_of_a_rollout(folder: Path, pods: int) -> int:
    """Requests of controllers, scheduler and a kubelet until a Service has so many endpoints."""
    inside, env, number = InsideAccess(), RoleEnv(real_clock(), random.Random(7)), 0
    async with api_server(folder, inside=inside), inside.client(CONFIG) as client:
        assert inside._served is not None
        handler = inside._served.handler
        handle = handler.handle

        async def count(request: Request) -> web.StreamResponse:
            nonlocal number
            number += 1
            return await handle(request)

        await client.create(NODES, node("node-0"))
        controllers = ControllersConfig(CONFIG, root_ca_pem="CA", connect=inside.client)
        scheduler = SchedulerConfig(CONFIG, connect=inside.client)
        daemons = (
            run_controllers(controllers, env),
            run_scheduler(scheduler, env),
            FakeKubelet(client).run(),
        )
        tasks = [asyncio.create_task(each) for each in daemons]
        try:
            await until(lambda: inside_has(inside, "serviceaccounts", "default/default"))
            handler.handle = count  # type: ignore[method-assign]
            meta = {"name": "web", "namespace": "default"}
            spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
            await client.create(SERVICES, {"metadata": meta, "spec": spec})
            await client.create(DEPLOYMENTS, deployment("web", pods))
            async with asyncio.timeout(30):
                while await ready_endpoints(client) != pods:
                    await asyncio.sleep(0.01)
            return number
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


def inside_has(inside: InsideAccess, directory: str, key: str) -> bool:
    assert inside._served is not None
    return key in inside._served.cache.bucket(directory).entries


@pytest.mark.slow
async def test_ten_times_the_pods_cause_no_more_than_ten_times_the_requests(
    tmp_path: Path,
) -> None:
    (few := tmp_path / "few").mkdir()
    (many := tmp_path / "many").mkdir()
    assert await requests_of_a_rollout(many, 40) <= 10 * await requests_of_a_rollout(few, 4)


@pytest.mark.slow
async def test_errors_and_watches_match_those_over_http(tmp_path: Path) -> None:
    inside = InsideAccess()
    async with api_server(tmp_path, inside=inside), inside.client(CONFIG) as client:
        with pytest.raises(ApiError, match='configmaps "a" not found') as missing:
            await client.get(CONFIGMAPS, "default", "a")
        assert missing.value.is_not_found
        made = {"metadata": {"name": "a", "namespace": "default", "labels": {"x": "1"}}}
        await client.create(CONFIGMAPS, made)
        with pytest.raises(ApiError) as twice:
            await client.create(CONFIGMAPS, made)
        assert twice.value.is_already_exists
        listed = await client.list(CONFIGMAPS, "default", label_selector="x=1")
        assert [item["metadata"]["name"] for item in listed.items] == ["a"]
        seen: list[tuple[str, str]] = []

        async def follow() -> None:
            async with client.watch(
                CONFIGMAPS, "default", resource_version=listed.resource_version,
                label_selector="x=1", timeout_s=1,
            ) as batches:  # fmt: skip
                async for batch in batches:
                    for event in batch:
                        version = event.object["metadata"]["resourceVersion"]
                        seen.append((event.type, version))

        watching = asyncio.create_task(follow())
        changed = await client.patch(CONFIGMAPS, "default", "a", {"data": {"b": "c"}})
        await until(lambda: len(seen) == 1, "an event")
        assert seen == [("MODIFIED", changed["metadata"]["resourceVersion"])]
        await client.patch(CONFIGMAPS, "default", "a", {"metadata": {"labels": {"x": "2"}}})
        await watching
        assert [kind for kind, _ in seen] == ["MODIFIED", "DELETED", "BOOKMARK"]
