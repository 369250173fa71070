"""The embedded etcd as a separate process: killed, or denied disk space by the kernel."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.etcd.client import EtcdClient, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb
from tests.support.etcd.etcd_auth_calls import check_users, populate
from tests.support.etcd.etcd_servers import disk_etcd, process_etcd

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


async def test_users_roles_and_auth_itself_survive_kill_9(tmp_path: Path) -> None:
    async with process_etcd(tmp_path) as (process, endpoint):
        await populate(endpoint)
        process.kill()
    async with disk_etcd(tmp_path) as server:
        await check_users(server.endpoint)


# A server whose files may not grow beyond argv[2] bytes; prints its endpoint.
LIMITED = """
import asyncio, random, resource, sys
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.etcd.server import EtcdConfig, run_etcd

limit = int(sys.argv[2])
resource.setrlimit(resource.RLIMIT_FSIZE, (limit, limit))
env = RoleEnv(real_clock(), random.Random(1), on_ready=lambda info: print(info, flush=True))
asyncio.run(run_etcd(EtcdConfig(data_dir=sys.argv[1], listen_port=0), env))
"""


async def test_a_file_size_limit_raises_the_alarm_and_keeps_reads_working(
    tmp_path: Path,
) -> None:
    """The kernel rejects a real write (EFBIG) of a real process, with fsync."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-c", LIMITED, str(tmp_path), "3000000"),
        stdout=asyncio.subprocess.PIPE,
    )
    acknowledged = []

    async def fill(client: EtcdClient) -> None:
        for number in range(100):
            await client.put(b"k%02d" % number, bytes(100_000))
            acknowledged.append(b"k%02d" % number)

    try:
        assert process.stdout is not None
        endpoint = (await process.stdout.readline()).decode().strip().rpartition("/")[2]
        async with EtcdClient([endpoint]) as client:
            with pytest.raises(EtcdError, match="database space exceeded"):
                await fill(client)
            for _ in range(2):
                with pytest.raises(EtcdError, match="database space exceeded"):
                    await client.put(b"again", b"x")
            found = await client.get(b"k", prefix=True, keys_only=True)
            assert [kv.key for kv in found.kvs] == acknowledged
        assert process.returncode is None
    finally:
        process.kill()
        await process.communicate()
    assert len(acknowledged) >= 5
    async with disk_etcd(tmp_path) as server, EtcdClient([server.endpoint]) as client:
        found = await client.get(b"k", prefix=True, keys_only=True)
        assert [kv.key for kv in found.kvs] == acknowledged
        server.member.engine.set_alarm(server.member.engine.member_id, pb.NOSPACE, active=False)
        await client.put(b"again", b"x")
