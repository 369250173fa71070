"""Clients of the hub see what clients of etcd see, while etcd sees only the hub."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING

import aiohttp
import pytest

from podwire.cluster.multihost.core import etcd_history
from podwire.etcd.client import Code, CompactedError, EtcdClient, EtcdError, Get, Put
from podwire.etcd.core import errors
from podwire.etcd.server import EtcdConfig, EtcdServer
from tests.support.etcd.etcd_auth_calls import ALICE, ROOT, caller, populate, refused
from tests.support.etcd.etcd_hub import etcd_hub
from tests.support.etcd.etcd_servers import disk_etcd, free_port, memory_etcd, role_env

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from podwire.etcd.client.watch import Watch


@pytest.fixture
async def etcd() -> AsyncIterator[EtcdServer]:
    async with memory_etcd(bcrypt_cost=4) as server:
        yield server


async def keys_from(watch: Watch, count: int) -> list[bytes]:
    keys: list[bytes] = []
    while len(keys) < count:
        keys += [event.kv.key for event in (await anext(watch)).events]
    return keys


async def test_reads_equal_those_of_etcd_after_any_change(etcd: EtcdServer) -> None:
    rng = random.Random(1)
    reads = [Get(b"/a/", prefix=True), Get(b"/b/1"), Get(b"/", prefix=True)]
    async with (
        etcd_hub(etcd.endpoint) as first,
        etcd_hub(first) as second,
        EtcdClient([etcd.endpoint]) as direct,
        EtcdClient([second]) as node,
    ):
        for step in range(25):
            for _ in range(rng.randrange(4)):
                key = b"/%c/%d" % (rng.choice(b"ab"), rng.randrange(6))
                await (direct.put(key, b"%d" % step) if rng.randrange(3) else direct.delete(key))
            assert await node.get(b"/a/", prefix=True) == await direct.get(b"/a/", prefix=True)
            assert await node.txn(success=reads) == await direct.txn(success=reads)


async def test_etcd_sends_a_range_once_for_all_nodes(etcd: EtcdServer) -> None:
    async with etcd_hub(etcd.endpoint) as hub, contextlib.AsyncExitStack() as stack:
        nodes = [await stack.enter_async_context(EtcdClient([hub])) for _ in range(20)]
        await nodes[0].txn(success=[Put(b"/a/%d" % n, bytes(1000)) for n in range(100)])

        async def write_and_read(node: EtcdClient, key: bytes) -> None:
            await node.put(key, b"")
            assert key in [kv.key for kv in (await node.get(b"/a/", prefix=True)).kvs]

        await asyncio.gather(*(write_and_read(n, b"/a/n%d" % i) for i, n in enumerate(nodes)))
        assert 100_000 < etcd.services.traffic.sent_bytes < 120_000
        assert len(etcd.connections) == 1


async def test_watches_share_one_and_get_batches(etcd: EtcdServer) -> None:
    keys = [b"/a/%02d" % n for n in range(50)]
    async with etcd_hub(etcd.endpoint) as hub, contextlib.AsyncExitStack() as stack:
        node = await stack.enter_async_context(EtcdClient([hub]))
        revisions = [(await node.put(key, b"")).revision for key in keys[:20]]
        # Each starts earlier than the one before.
        watches = [
            await stack.enter_async_context(node.watch(b"/a/", prefix=True, start_revision=start))
            for start in (0, *reversed(revisions[1:]))
        ]
        for key in keys[20:]:
            await node.put(key, b"")
        sizes: list[int] = []
        while sum(sizes) < 30:
            sizes.append(len((await anext(watches[0])).events))
        assert sum(sizes) == 30
        assert max(sizes) > 1
        for earlier, watch in enumerate(watches[1:], 1):
            assert await keys_from(watch, 30 + earlier) == keys[20 - earlier :]
        assert len(etcd.member.hub.streams) == 1


async def test_a_watch_behind_the_history_misses_nothing(
    etcd: EtcdServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(etcd_history, "MAX_HISTORY_BYTES", 100)
    keys = [b"/a/%02d" % n for n in range(40)]
    async with (
        etcd_hub(etcd.endpoint) as hub,
        EtcdClient([hub]) as node,
        node.watch(b"/a/", prefix=True) as watch,
    ):
        for key in keys:
            await node.put(key, bytes(30))
        assert await keys_from(watch, len(keys)) == keys


async def test_a_compacted_revision_is_an_error_although_the_hub_has_it(etcd: EtcdServer) -> None:
    async with (
        etcd_hub(etcd.endpoint) as hub,
        EtcdClient([hub]) as node,
        node.watch(b"/a/", prefix=True) as shared,
    ):
        revisions = [(await node.put(b"/a/%d" % n, b"")).revision for n in range(3)]
        await keys_from(shared, 3)
        await node.compact(revisions[1])
        async with node.watch(b"/a/", prefix=True, start_revision=revisions[1]) as watch:
            assert await keys_from(watch, 2) == [b"/a/1", b"/a/2"]
        async with node.watch(b"/a/", prefix=True, start_revision=revisions[0]) as watch:
            with pytest.raises(CompactedError):
                await anext(watch)


async def test_an_outage_refuses_connections_and_watches_resume(tmp_path: Path) -> None:
    port = free_port()
    async with etcd_hub(f"127.0.0.1:{port}") as hub, contextlib.AsyncExitStack() as stack:
        node = await stack.enter_async_context(EtcdClient([hub]))
        async with disk_etcd(tmp_path, port):
            await node.get(b"/a/", prefix=True)
            watch = await stack.enter_async_context(node.watch(b"/a/", prefix=True))
            await node.put(b"/a/1", b"")
        async with EtcdClient([hub], timeout_s=0.3) as impatient:
            with pytest.raises(EtcdError, match="ConnectionRefusedError"):
                await impatient.get(b"/a/", prefix=True)
        async with disk_etcd(tmp_path, port) as again, EtcdClient([again.endpoint]) as direct:
            await direct.put(b"/a/2", b"")
            assert await keys_from(watch, 2) == [b"/a/1", b"/a/2"]


async def test_nothing_is_served_from_a_replaced_etcd() -> None:
    config = EtcdConfig(listen_port=free_port(), durability="memory")
    async with etcd_hub(f"127.0.0.1:{config.listen_port}") as hub, EtcdClient([hub]) as node:
        for value in (b"old", b"new"):
            async with (
                EtcdServer(config, role_env()) as etcd,
                EtcdClient([etcd.endpoint]) as direct,
            ):
                await direct.put(b"/a/1", value)
                assert [kv.value for kv in (await node.get(b"/a/", prefix=True)).kvs] == [value]


async def test_other_calls_and_their_errors_are_forwarded(etcd: EtcdServer) -> None:
    async with etcd_hub(etcd.endpoint) as hub, EtcdClient([hub]) as node:
        lease = await node.lease_grant(60)
        assert (await node.lease_keep_alive_once(lease.id)).ttl_s == 60
        await node.lease_revoke(lease.id)
        with pytest.raises(EtcdError) as raised:
            await node.put(b"k", b"", lease=lease.id)
        assert raised.value.code is Code.NOT_FOUND
        async with node.watch(b"k") as watch:
            await node.put(b"k", bytes(1024 * 1024))
            assert await keys_from(watch, 1) == [b"k"]
        async with aiohttp.ClientSession() as http, http.get(f"http://{hub}/health") as response:
            assert (await response.json(content_type=None))["health"] == "true"


async def test_the_hub_adds_its_user_unless_the_client_has_one(etcd: EtcdServer) -> None:
    await populate(etcd.endpoint)
    async with (
        etcd_hub(etcd.endpoint, access=ROOT) as hub,
        EtcdClient([hub]) as node,
        caller(hub, ALICE) as alice,
        caller(etcd.endpoint, ROOT) as root,
    ):

        async def invalidate_token() -> None:
            await root("Auth/UserChangePassword", name=ROOT.user, password=ROOT.password)

        await node.put(b"/a/1", b"")
        assert (await node.get(b"/a/", prefix=True)).count == 1
        await refused(errors.PERMISSION_DENIED, alice("KV/Range", key=b"/a/", range_end=b"/a0"))
        await invalidate_token()
        async with node.watch(b"/a/2") as watch:
            await invalidate_token()
            await node.put(b"/a/2", b"")
            assert await keys_from(watch, 1) == [b"/a/2"]


async def test_the_hub_moves_to_another_endpoint(etcd: EtcdServer) -> None:
    async with contextlib.AsyncExitStack() as stack, contextlib.AsyncExitStack() as failing:
        # A second proxy simulates another member of the same etcd.
        member = await failing.enter_async_context(etcd_hub(etcd.endpoint))
        hub = await stack.enter_async_context(etcd_hub(member, etcd.endpoint))
        node = await stack.enter_async_context(EtcdClient([hub]))
        direct = await stack.enter_async_context(EtcdClient([etcd.endpoint]))
        watch = await stack.enter_async_context(node.watch(b"/a/", prefix=True))
        await failing.aclose()
        await direct.put(b"/a/1", b"")
        assert await keys_from(watch, 1) == [b"/a/1"]


async def test_the_v2_api_is_relayed() -> None:
    async with (
        memory_etcd(enable_v2=True) as etcd,
        etcd_hub(etcd.endpoint) as hub,
        aiohttp.ClientSession(f"http://{hub}") as http,
    ):
        async with http.put("/v2/keys/a", data={"value": "1"}) as response:
            assert response.status == 201
        async with http.get("/v2/keys/a") as response:
            assert (await response.json())["node"]["value"] == "1"
