"""The programs of a node share their watches of the cluster."""

from __future__ import annotations

import asyncio
import logging
import random
from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.userland.workloads.cluster_watches import ClusterWatches
from tests.support.builders import stored_service
from tests.support.cluster.kubelet_world import FakeApi

if TYPE_CHECKING:
    from collections.abc import Callable

    Object = dict[str, Any]


def noting(seen: list[str]) -> Callable[[str, Object | None, Object | None], None]:
    return lambda event, old, new: seen.append(f"{event} {(new or old or {})['metadata']['name']}")


async def test_a_collection_is_watched_once_and_while_it_is_needed() -> None:
    api = FakeApi()
    path = "/api/v1/namespaces/default/services"
    api.put(f"{path}/web", stored_service("web"))
    config = KubeConfig(server=await api.start())
    async with RestClient(config, rng=random.Random(1)) as client:
        watches = ClusterWatches(client, logging.getLogger(), {})
        running = asyncio.create_task(watches.run())
        first: list[str] = []
        second: list[str] = []
        note_first, note_second = noting(first), noting(second)
        informer = watches.follow(SERVICES, note_first)
        await api.until(lambda: informer.synced.is_set() and api.watchers)
        assert watches.follow(SERVICES, note_second) is informer
        assert first == second == ["ADDED web"]
        watches.leave(SERVICES, note_first)
        api.put(f"{path}/db", stored_service("db"))
        await api.until(lambda: second[1:] == ["ADDED db"])
        assert first == ["ADDED web"]
        assert len(api.watchers) == 1
        watches.leave(SERVICES, note_second)
        assert watches.follow(SERVICES, note_first) is not informer
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
    await api.stop()


async def test_a_program_can_start_while_the_watches_shut_down() -> None:
    api = FakeApi()
    async with RestClient(KubeConfig(server=await api.start())) as client:
        watches = ClusterWatches(client, logging.getLogger(), {})
        running = asyncio.create_task(watches.run())
        watches.follow(SERVICES, noting([]))
        await api.until(lambda: api.watchers)
        running.cancel()
        await asyncio.sleep(0)
        assert not running.done()
        handler = noting([])
        watches.follow(PODS, handler)
        watches.leave(PODS, handler)
        await asyncio.gather(running, return_exceptions=True)
    await api.stop()
