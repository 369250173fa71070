"""Redis Sentinel loses the writes that a primary acknowledges while it is cut from its peers."""

import asyncio
import contextlib
import itertools
import time

import pytest
from redis import ReadOnlyError, RedisError
from redis.asyncio import Redis, Sentinel
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

FAULTS_S = 8
# Without retries, each operation in the history is a single request.
IMPATIENT = {"socket_timeout": 0.5, "socket_connect_timeout": 0.5, "retry": Retry(NoBackoff(), 0)}
SERVER = """
protected-mode no
appendonly yes
repl-diskless-sync-delay 0
replica-announce-ip {name}
"""
SENTINEL = """
sentinel resolve-hostnames yes
sentinel announce-hostnames yes
sentinel announce-ip {name}
sentinel monitor main redis-0 6379 2
sentinel down-after-milliseconds main 1000
sentinel failover-timeout main 2000
"""
# A Sentinel that starts before the replicas have connected needs 10 s to discover them.
KNOWN_REPLICAS = "".join(f"sentinel known-replica main redis-{n} 6379\n" for n in (1, 2))


def command(replica):
    """Run a server and a Sentinel in each pod.  Both keep their state in these files."""
    role = "replicaof redis-0 6379\n" if replica.index else ""
    name, directory = replica.name, replica.directory
    (directory / "server.conf").write_text(SERVER.format(name=name) + role)
    (directory / "sentinel.conf").write_text(SENTINEL.format(name=name) + KNOWN_REPLICAS)
    script = 'cd "$0"; redis-server sentinel.conf --sentinel & exec redis-server server.conf'
    return ["sh", "-c", script, directory]


async def primary_according_to(host):
    """Return the primary's name, or None while this Sentinel lacks its peers or fails over."""
    async with Redis(host=host, port=26379) as sentinel:
        state = await sentinel.sentinel_master("main")
    assert isinstance(state, dict)
    return state["ip"] if state["num-other-sentinels"] == 2 and state["flags"] == "master" else None


async def follows_the_primary(replica):
    primaries = {await primary_according_to(name) for name in replica.names}
    async with Redis() as server:
        state = await server.info("replication")
    if state["role"] == "master":
        return primaries == {replica.name}
    return primaries == {state["master_host"]} and state["master_link_status"] == "up"


@contextlib.asynccontextmanager
async def connect(hosts, **options):
    sentinel = Sentinel([(host, 26379) for host in hosts], sentinel_kwargs=options, **options)
    async with sentinel.master_for("main") as primary:
        yield primary
    for connection in sentinel.sentinels:
        await connection.aclose()


async def read_numbers(hosts):
    async with connect(hosts) as primary:
        return {int(number) for number in await primary.smembers("numbers")}


@pytest.mark.xfail(reason="Redis replicates asynchronously", strict=True)
@pytest.mark.podwire(nodes=1, explore=10)
async def test_no_acknowledged_write_is_lost(podwire_cluster):
    cluster, numbers = podwire_cluster, itertools.count()
    history = cluster.history(unknown=(RedisError, OSError), failed=ReadOnlyError)

    async def add_numbers(hosts, seconds, options):
        deadline = time.monotonic() + seconds
        async with connect(hosts, **options) as primary:
            for number in numbers:
                with history.write(number):
                    await primary.sadd("numbers", number)
                if time.monotonic() >= deadline:
                    return
                await asyncio.sleep(0.2)

    async with cluster.run(
        command,
        name="redis",
        replicas=3,
        port=6379,
        ports=[26379],
        ready=follows_the_primary,
        startup_timeout=90,  # after a freeze, a Sentinel does nothing for 30 s
    ) as replicas:
        await cluster.call(add_numbers, replicas, 0, {})  # one write before the faults
        async with cluster.chaos(targets="service/redis"):
            await cluster.call(add_numbers, replicas, FAULTS_S, IMPATIENT)
        stored = await cluster.call(read_numbers, replicas)
    history.assert_no_lost_writes(stored)
