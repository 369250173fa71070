"""A server with ``clears_space_alarm`` recovers from NOSPACE; any other waits for an operator."""

from __future__ import annotations

import asyncio
import errno
import os
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.components.etcd import faults_of
from podwire.etcd.client import EtcdClient, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb
from podwire.etcd.server import space, storage
from tests.support.etcd.etcd_servers import disk_etcd

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.etcd.server import EtcdServer

DEADLINE_S = 30


def fill_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let no file grow any more."""
    write = storage._write_all

    def limited(fd: int, data: bytes, at: int) -> None:
        if at + len(data) > os.fstat(fd).st_size:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        write(fd, data, at)

    monkeypatch.setattr(storage, "_write_all", limited)


async def put_until_rejected(client: EtcdClient, keys: list[bytes]) -> list[bytes]:
    """The keys that were acknowledged."""
    for number, key in enumerate(keys):
        try:
            await client.put(key, bytes(50_000))
        except EtcdError as error:
            if "database space exceeded" not in error.message:
                raise
            return keys[:number]
    pytest.fail("no write was rejected")


async def until_cleared(server: EtcdServer) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while faults_of(server.member):
            await asyncio.sleep(0.01)


async def test_writes_are_accepted_again_when_space_is_freed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with (
        disk_etcd(tmp_path, durability="none", clears_space_alarm=True) as server,
        EtcdClient([server.endpoint]) as client,
    ):
        for turn in (b"a", b"b"):
            with monkeypatch.context() as disk:
                fill_disk(disk)
                kept = await put_until_rejected(client, [turn + b"%02d" % n for n in range(99)])
                space.clear_space_alarm(server.member)
                (fault,) = faults_of(server.member)
                assert fault.startswith("disk full (NOSPACE alarm)")
            await until_cleared(server)
            await client.put(b"after", turn)
            found = await client.get(turn + b"0", prefix=True, keys_only=True)
            assert [kv.key for kv in found.kvs] == kept[:10]
    async with disk_etcd(tmp_path, durability="none") as server:
        assert not server.member.engine.alarms


@pytest.mark.parametrize("clears", [True, False])
async def test_a_stored_alarm_is_cleared_before_the_first_client(
    tmp_path: Path, clears: bool
) -> None:
    async with disk_etcd(tmp_path, durability="none") as server:
        engine = server.member.engine
        engine.set_alarm(engine.member_id, pb.NOSPACE, active=True)
    async with disk_etcd(tmp_path, durability="none", clears_space_alarm=clears) as server:
        assert space.has_space_alarm(server.member) != clears


async def test_history_beyond_the_quota_is_compacted_at_the_start(tmp_path: Path) -> None:
    options = {"durability": "none", "quota_bytes": 120_000}
    async with disk_etcd(tmp_path, **options) as server, EtcdClient([server.endpoint]) as client:
        await put_until_rejected(client, [b"k"] * 9)
    async with disk_etcd(tmp_path, clears_space_alarm=True, **options) as server:
        assert not server.member.engine.alarms
        assert len(server.member.engine.store) == 1


async def test_keys_beyond_the_quota_stay_until_they_are_deleted(tmp_path: Path) -> None:
    options = {"durability": "none", "quota_bytes": 120_000, "clears_space_alarm": True}
    async with disk_etcd(tmp_path, **options) as server, EtcdClient([server.endpoint]) as client:
        assert await put_until_rejected(client, [b"a", b"b", b"c", b"d"]) == [b"a", b"b", b"c"]
        space.clear_space_alarm_at_start(server.member)
        (fault,) = faults_of(server.member)
        assert "exceeds its quota" in fault
        await client.delete(b"a")
        await until_cleared(server)
        await client.put(b"d", b"x")
        assert [kv.key for kv in (await client.get(b"", prefix=True)).kvs] == [b"b", b"c", b"d"]
