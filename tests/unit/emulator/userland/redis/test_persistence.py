"""What a server has after a crash: the append-only file and save points."""

from __future__ import annotations

import asyncio
import random

import pytest

from podwire.emulator.userland.redis.core import append_only
from podwire.emulator.userland.redis.core.config import ConfigError, parse_config
from tests.support.programs.redis_pods import Pod, RedisPods, in_virtual_time

APPEND_ONLY = ("--appendonly", "yes")
FILE = "/data/appendonly.aof"
KEYS = ("a", "b", "c")
WRITES = (
    *("SET {} 1", "SET {} 2 EX 3", "INCR {}", "APPEND {} 1", "EXPIRE {} 2", "PERSIST {}", "DEL {}"),
    *("RPUSH list {}", "LPOP list", "SADD set {}", "SPOP set", "RENAME {} a", "MOVE {} 1"),
    *("SELECT 0", "SELECT 1", "SWAPDB 0 1", "MULTI", "EXEC", "EXEC"),
)


async def after_crash(pods: RedisPods, pod: Pod, *options: str) -> Pod:
    """Start another server on the files that a running one has now."""
    other = pods.pod()
    for name in pod.files.listdir("/data"):
        other.files.write(f"/data/{name}", pod.files.read(f"/data/{name}"))
    await other.start(*options)
    return other


async def contents(pod: Pod) -> list[str]:
    reads = ["LRANGE list 0 -1", "SORT set ALPHA"]
    reads += [f"{command} {key}" for key in KEYS for command in ("GET", "PEXPIRETIME")]
    connection = await pod.connect()
    lines = ["SELECT 0", *reads, "SELECT 1", *reads]
    return [await connection.ask(*line.split()) for line in lines]


@pytest.mark.parametrize("seed", range(4))
def test_acknowledged_writes_survive_a_crash(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(append_only, "MAX_COMMAND_BYTES", 600)
    rng = random.Random(seed)

    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start(*APPEND_ONLY)
        for _ in range(4):
            connection = await pod.connect()
            for write in rng.choices(WRITES, k=40):
                await connection.ask(*write.format(rng.choice(KEYS)).split())
                await asyncio.sleep(rng.choice((0, 0, 1.03)))
            restarted = await after_crash(pods, pod, *APPEND_ONLY)
            assert await contents(restarted) == await contents(pod)
            assert len(pod.files.read(FILE)) < 1200
            pod = restarted

    in_virtual_time(scenario)


def test_a_snapshot_is_kept_when_the_file_is_turned_on() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start()
        await pod.ask("SET", "a", "saved")
        await pod.ask("SAVE")
        await pod.ask("SET", "b", "unsaved")
        restarted = await after_crash(pods, pod, *APPEND_ONLY)
        assert await restarted.ask("MGET", "a", "b") == '1) "saved"\n2) (nil)'
        await pod.ask("CONFIG", "SET", "appendonly", "yes")
        pod.files.write(FILE, b"*2\r\n$3\r\nDEL\r\n$1", append=True)  # an interrupted write
        restarted = await after_crash(pods, pod, *APPEND_ONLY)
        assert await restarted.ask("MGET", "a", "b") == '1) "saved"\n2) "unsaved"'

    in_virtual_time(scenario)


def test_a_replica_keeps_its_master_s_data() -> None:
    async def scenario(pods: RedisPods) -> None:
        master, replica = pods.pod(), pods.pod()
        await master.start()
        await master.ask("SET", "a", "synchronized")
        await replica.start(*APPEND_ONLY, "--replicaof", master.ip, "6379")
        await pods.until_reply(replica, "synchronized", "GET", "a")
        await master.ask("SET", "b", "streamed")
        await pods.until_reply(replica, "streamed", "GET", "b")
        restarted = await after_crash(pods, replica, *APPEND_ONLY)
        assert await contents(restarted) == await contents(master)

    in_virtual_time(scenario)


def test_a_write_that_cannot_be_stored_is_not_acknowledged(monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object, **__: object) -> None:
        raise OSError(28, "No space left on device")

    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start(*APPEND_ONLY)
        monkeypatch.setattr(type(pod.files), "write", full)
        with pytest.raises(EOFError):
            await pod.ask("SET", "a", "1")
        assert await pod.stop() == 1
        assert pod.logged("Can't write the append-only file: No space left on device")

    in_virtual_time(scenario)


def test_a_save_point_needs_its_time_and_its_changes() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start("--save", "100 1 10 2")
        await pod.ask("SET", "a", "1")
        await asyncio.sleep(50)
        assert await (await after_crash(pods, pod)).ask("DBSIZE") == "(integer) 0"
        await pod.ask("SET", "b", "1")
        await asyncio.sleep(1)
        assert await (await after_crash(pods, pod)).ask("DBSIZE") == "(integer) 2"

    in_virtual_time(scenario)


def test_protected_mode_admits_only_local_clients() -> None:
    async def scenario(pods: RedisPods) -> None:
        pod = pods.pod()
        await pod.start("--protected-mode", "yes")
        assert "DENIED" in str(await (await pod.connect(pods.pod())).receive())
        reader, writer = await pod.network.open_connection("127.0.0.1", 6379)
        writer.write(b"PING\r\n")
        assert await reader.readline() == b"+PONG\r\n"
        writer.close()

    in_virtual_time(scenario)


@pytest.mark.parametrize("line", ["aclfile /etc/users.acl", "save 60", "save soon 1"])
def test_settings_without_their_effect_are_rejected(line: str) -> None:
    with pytest.raises(ConfigError, match=r"ACL users|Invalid save parameters"):
        parse_config(line, "7.0.15")
