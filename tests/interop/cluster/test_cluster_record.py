"""The control plane keeps the cluster's record in etcd, and checks it whenever it changes."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING
from unittest.mock import Mock

import pytest

from podwire.cluster.components.cluster_record import RECORD, RecordKeeper, read_cluster_record
from podwire.cluster.components.control_plane_lock import FIRST_OBJECT, HOLDER
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.restart_decision import ClusterRecord
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.version import VERSION
from podwire.etcd.client import EtcdClient
from tests.support.etcd.etcd_servers import memory_etcd

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


@pytest.fixture
async def client() -> AsyncIterator[EtcdClient]:
    """A client of an etcd that has a cluster's objects."""
    async with memory_etcd() as etcd, EtcdClient([f"http://127.0.0.1:{etcd.port}"]) as client:
        await client.put(FIRST_OBJECT, b"{}")
        yield client


async def start(client: EtcdClient, file: str) -> ClusterRecord:
    async with RecordKeeper(load_spec(file)).kept(client, Mock()):
        record = await read_cluster_record(client)
    assert record is not None
    return record


async def test_a_cluster_keeps_its_identity_and_the_ranges_of_each_network(client) -> None:
    first = await start(client, "{}")
    second = await start(client, "network: calico")
    assert first.id
    assert (second.id, second.release) == (first.id, VERSION)
    with pytest.raises(UsageError, match=r"podCIDR cannot change from 10\.2\.0\.0/16"):
        await start(client, "network: {podCIDR: 10.9.0.0/16}")
    assert await read_cluster_record(client) == second


async def test_the_lock_of_an_earlier_release_names_its_network(client) -> None:
    await client.put(HOLDER, json.dumps({"network": "--network=weave --ip-family=ipv4"}).encode())
    settings = {"network.type": "weave", "ipFamily": "ipv4"}
    assert await read_cluster_record(client) == ClusterRecord("", "", settings)


async def test_the_record_of_a_later_release_is_refused(client) -> None:
    later = {"format": 2, "id": "a", "release": "9.0.0", "settings": {}}
    await client.put(RECORD, json.dumps(later).encode())
    with pytest.raises(UsageError, match=r"later release '9\.0\.0'"):
        await start(client, "{}")


async def test_a_lost_record_returns(client) -> None:
    async with RecordKeeper(load_spec("{}")).kept(client, Mock()), asyncio.timeout(30):
        [before] = (await client.get(RECORD)).kvs
        await client.delete(RECORD)
        while not (after := (await client.get(RECORD)).kvs):
            await asyncio.sleep(0.01)
    assert after[0].value == before.value


async def test_the_data_of_another_cluster_stops_the_control_plane(client) -> None:
    other = await start(client, "serviceCIDR: 10.9.0.0/16")
    await client.delete(RECORD)
    with pytest.RaisesGroup(pytest.RaisesExc(UsageError, match="serviceCIDR cannot change")):
        async with RecordKeeper(load_spec("{}")).kept(client, Mock()):
            await client.put(RECORD, other.encode())
            await asyncio.sleep(30)
