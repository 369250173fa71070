"""The fault search finds a real bug, CVE-2023-28859: redis-py 4.5.1 mixes up replies.

A cancelled command leaves its reply on a pooled connection, where the next command reads it.  The
test fails after ``pip install redis==4.5.1``, and passes with 4.5.5.
"""

import asyncio
import contextlib

import pytest

redis = pytest.importorskip("redis.asyncio")


@pytest.mark.podwire(time="virtual", explore=100)
async def test_each_caller_gets_its_own_reply(podwire_cluster):
    async def shop():
        async with redis.Redis(host="cache", decode_responses=True) as client:
            while True:
                for user in ("alice", "bob"):
                    with contextlib.suppress(TimeoutError, redis.RedisError):
                        async with asyncio.timeout(1):
                            assert await client.echo(user) == user
                    await asyncio.sleep(0.5)

    await podwire_cluster.exec(
        "node-0", "kubectl", "run", "cache", "--image=redis", "--port=6379", "--expose"
    )
    await podwire_cluster.wait("pod/cache")
    async with podwire_cluster.serve(shop, name="shop"), podwire_cluster.chaos(targets="cache"):
        await asyncio.sleep(10)
