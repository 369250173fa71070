"""The API server's compaction of etcd, over hours of virtual time."""

from __future__ import annotations

import asyncio
import logging

import pytest

from podwire.agents.apiserver.storage.compaction import INTERVAL_S, KEY, keep_compacting
from podwire.emulator.net.sim.world import World, simulate
from podwire.etcd.client import EtcdClient, EtcdError
from tests.support.etcd.simulated_etcd import serve_etcd

LOG = logging.getLogger("compaction")


@pytest.mark.slow
def test_history_is_kept_for_five_minutes_whatever_the_number_of_api_servers() -> None:
    async def main(world: World) -> None:
        world.host("etcd", "10.0.0.1").spawn(serve_etcd(), name="etcd")

        async def api_server() -> None:
            async with EtcdClient(["etcd:2379"]) as client:
                await keep_compacting(client, LOG)

        for number in range(2, 5):
            world.host(f"api-{number}", f"10.0.0.{number}").spawn(api_server(), name="api")
            await asyncio.sleep(7)

        async def write() -> None:
            async with EtcdClient(["etcd:2379"]) as client:
                revisions = []
                for _ in range(12):
                    revisions.append((await client.put(b"key", b"x")).revision)
                    await asyncio.sleep(INTERVAL_S)
                # A watch that broke off a moment ago can resume, one of ten minutes ago can't.
                await client.get(b"key", revision=revisions[-1])
                for old in revisions[:-2]:
                    with pytest.raises(EtcdError, match="has been compacted"):
                        await client.get(b"key", revision=old)
                # One of the three compacts in each interval.
                assert (await client.get(KEY)).kvs[0].version <= len(revisions) + 1

        await world.host("writer", "10.0.0.9").spawn(write(), name="write")

    simulate(main)


def test_compaction_resumes_after_an_etcd_outage(caplog: pytest.LogCaptureFixture) -> None:
    async def main(world: World) -> None:
        etcd, api = world.host("etcd", "10.0.0.1"), world.host("api", "10.0.0.2")
        etcd.spawn(serve_etcd(), name="etcd")

        async def api_server() -> None:
            async with EtcdClient(["etcd:2379"]) as client:
                await keep_compacting(client, LOG)

        api.spawn(api_server(), name="api")
        await asyncio.sleep(10)
        world.fabric.partition([api], [etcd])
        await asyncio.sleep(2 * INTERVAL_S)
        world.fabric.heal()

        async def write() -> None:
            async with EtcdClient(["etcd:2379"]) as client:
                old = (await client.put(b"key", b"1")).revision
                await client.put(b"key", b"2")
                await asyncio.sleep(3 * INTERVAL_S)
                with pytest.raises(EtcdError, match="has been compacted"):
                    await client.get(b"key", revision=old)

        await world.host("writer", "10.0.0.9").spawn(write(), name="write")

    simulate(main)
    assert "skipping compaction of etcd's history" in caplog.text
