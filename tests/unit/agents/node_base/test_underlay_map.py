"""Every node finds the others in etcd, even after etcd has lost leases."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from typing import TYPE_CHECKING

import pytest

from podwire.agents.node_base import underlay_map
from podwire.agents.node_base.underlay_map import PREFIX, UnderlayEntry, UnderlayMap
from podwire.emulator.base.errors import UsageError
from podwire.etcd.client import Code, EtcdClient, EtcdError
from tests.support.etcd.etcd_servers import memory_etcd
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.etcd.client import LeaseInfo


def entry(name: str, ip: str, port: int = 4000) -> UnderlayEntry:
    return UnderlayEntry(name, ip, "02:00:00:00:00:01", "127.0.0.1", port, port + 1)


OWN, OTHER = entry("kube-0", "10.10.68.222"), entry("kube-1", "10.10.95.205")
KEY, OTHER_KEY = (PREFIX + each.ip.encode() for each in (OWN, OTHER))


class Node:
    """A running map and its reported changes."""

    def __init__(self, client: EtcdClient) -> None:
        self.told: list[tuple[list[UnderlayEntry], list[UnderlayEntry]]] = []
        self.map = UnderlayMap(
            client, OWN, lambda there, gone: self.told.append((there, gone)), logging.getLogger("u")
        )


@contextlib.asynccontextmanager
async def following(client: EtcdClient) -> AsyncIterator[Node]:
    node = Node(client)
    task = asyncio.create_task(node.map.run())
    try:
        await until(node.map.published.is_set)
        yield node
    finally:
        task.cancel()
        await asyncio.wait([task])


@pytest.fixture
async def client() -> AsyncIterator[EtcdClient]:
    async with memory_etcd() as server, EtcdClient([server.endpoint]) as connected:
        yield connected


async def test_added_changed_and_removed_nodes_are_reported(client: EtcdClient) -> None:
    await client.put(OTHER_KEY, OTHER.value())
    async with following(client) as node:
        await until(lambda: node.told == [([OTHER], [])])
        await client.put(OTHER_KEY, OTHER.value())
        moved = entry("kube-1", OTHER.ip, 5000)
        await client.put(OTHER_KEY, moved.value())
        await client.delete(OTHER_KEY)
        await until(lambda: len(node.told) > 2)
        # Neither our own entry nor an unchanged one is reported.
        assert node.told[1:] == [([moved], []), ([], [moved])]


async def test_a_node_with_an_invalid_entry_is_removed(
    client: EtcdClient, caplog: pytest.LogCaptureFixture
) -> None:
    async with following(client) as node:
        await client.put(OTHER_KEY, OTHER.value())
        await client.put(OTHER_KEY, json.dumps({"name": "kube-1"}).encode())
        await until(lambda: node.told == [([OTHER], []), ([], [OTHER])])
        assert [line for line in caplog.messages if line.startswith("ignored: underlay entry")]


async def test_another_node_with_our_address_is_logged(
    client: EtcdClient, caplog: pytest.LogCaptureFixture
) -> None:
    async with following(client) as node:
        await client.put(KEY, entry("kube-9", OWN.ip).value())
        await client.put(OTHER_KEY, OTHER.value())
        await until(lambda: node.told == [([OTHER], [])])
        assert "node kube-9 also claims this node's address 10.10.68.222" in caplog.messages


@pytest.mark.slow
async def test_an_entry_with_a_lost_lease_is_published_again(
    client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(underlay_map, "LEASE_TTL_S", 2)
    async with following(client):
        (before,) = (await client.get(KEY)).kvs
        await client.lease_revoke(before.lease)
        async with client.watch(KEY, start_revision=before.mod_revision + 1) as batches:
            seen = []
            async with asyncio.timeout(30):
                async for batch in batches:
                    seen += [(each.kind, each.kv.value) for each in batch.events]
                    if len(seen) > 1:
                        break
        assert seen == [("DELETE", b""), ("PUT", OWN.value())]
        assert (await client.get(KEY)).kvs[0].lease not in (0, before.lease)


@pytest.mark.slow
async def test_a_failed_renewal_keeps_the_lease(
    client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(underlay_map, "LEASE_TTL_S", 2)
    monkeypatch.setattr(underlay_map, "RETRY_S", 0.01)
    keep_alive_once = client.lease_keep_alive_once
    tries: list[int] = []

    async def away(lease: int) -> LeaseInfo:
        tries.append(lease)
        if len(tries) < 3:
            raise EtcdError(Code.UNAVAILABLE, "etcdserver: no leader")
        return await keep_alive_once(lease)

    monkeypatch.setattr(client, "lease_keep_alive_once", away)
    async with following(client):
        (own,) = (await client.get(KEY)).kvs
        await until(lambda: len(tries) > 3)
        assert set(tries) == {own.lease}
        assert (await client.get(KEY)).kvs == (own,)


@pytest.mark.slow
async def test_an_entry_stays_as_long_as_its_node(
    client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(underlay_map, "LEASE_TTL_S", 2)
    renewals: list[int] = []
    keep_alive_once = client.lease_keep_alive_once

    async def counted(lease: int) -> LeaseInfo:
        info = await keep_alive_once(lease)
        renewals.append(lease)
        return info

    monkeypatch.setattr(client, "lease_keep_alive_once", counted)
    async with following(client):
        (own,) = (await client.get(KEY)).kvs
        # Longer than the lease lasts without renewal.
        await until(lambda: renewals.count(own.lease) > 4)
        assert (await client.get(KEY)).kvs == (own,)


@pytest.mark.parametrize(
    "broken", [{"vxlan_port": "4000"}, {"carrier_port": 0}, {"bgp_port": 65536}, {"bgp_port": True}]
)
def test_an_entry_is_parsed_exactly_or_rejected(broken: dict[str, object]) -> None:
    assert UnderlayEntry.parse(OTHER.value()) == OTHER
    value = json.dumps({**json.loads(OTHER.value()), **broken}).encode()
    with pytest.raises(UsageError, match="ports must be"):
        UnderlayEntry.parse(value)


@pytest.mark.parametrize(("in_large_cluster", "early"), [(True, 24), (False, 0)])
async def test_the_first_renewals_of_a_large_cluster_leave_a_wider_margin(
    client: EtcdClient, monkeypatch: pytest.MonkeyPatch, in_large_cluster: bool, early: int
) -> None:
    periods: list[float] = []

    async def record(period_s: float) -> None:
        periods.append(period_s)
        await asyncio.sleep(0)

    monkeypatch.setattr(underlay_map, "until_tick", record)
    log = logging.getLogger("u")
    found = UnderlayMap(client, OWN, lambda *_: None, log, in_large_cluster=in_large_cluster)
    task = asyncio.create_task(found.run())
    await until(lambda: len(periods) >= early + 2)
    task.cancel()
    await asyncio.wait([task])
    assert periods[: early + 2] == [10] * early + [20] * 2


async def test_entries_of_an_earlier_run_that_contradict_the_plan_are_ignored() -> None:
    planned = [entry("tor-0", "10.0.0.1", 5000), entry("tor-1", "10.0.1.1", 5002)]
    later = entry("kube-9", "10.0.0.9", 5008)
    stale = [entry("tor-1", "10.0.1.1", 5006), entry("client-0", "10.0.2.1", 5000)]
    reported: list[UnderlayEntry] = []
    async with memory_etcd() as server, EtcdClient([server.endpoint]) as client:
        for each in (planned[0], later, *stale):
            await client.put(PREFIX + each.ip.encode(), each.value())
        log = logging.getLogger("u")
        known = UnderlayMap(client, OWN, lambda up, _: reported.extend(up), log, planned=planned)
        task = asyncio.create_task(known.run())
        await until(lambda: bool(reported))
        task.cancel()
        await asyncio.wait([task])
    assert reported == [planned[0], later]


async def test_claims_of_one_socket_are_reported_in_the_order_of_their_writes(
    client: EtcdClient,
) -> None:
    newer = entry("kube-2", "10.10.64.2")
    await client.put(OTHER_KEY, OTHER.value())
    await client.put(PREFIX + newer.ip.encode(), newer.value())
    async with following(client) as node:
        await until(lambda: node.told)
        assert node.told == [([OTHER, newer], [])]
        # The first node returns to the socket before its entry has expired.
        await client.put(OTHER_KEY, OTHER.value())
        await until(lambda: len(node.told) > 1)
        assert node.told[1] == ([OTHER], [])
