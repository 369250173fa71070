"""The fault search finds a lock on a real Redis that expires while it is held."""

import asyncio
import functools

import pytest
import redis.asyncio as redis
from invoices import issue_invoices

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)


@pytest.mark.podwire(nodes=1, explore=30)
@pytest.mark.parametrize(
    "fencing", [pytest.param(False, id="planted", marks=PLANTED), pytest.param(True, id="fixed")]
)
async def test_invoice_numbers_are_consecutive(podwire_cluster, redis_server, fencing):
    progress = asyncio.Event()

    async def next_invoice():
        progress.clear()
        await asyncio.wait_for(progress.wait(), 60)

    worker = functools.partial(issue_invoices, progress.set, fencing=fencing)
    async with redis_server():
        async with podwire_cluster.serve(worker, name="first"):
            # The same worker begins with the lock in each run, so a replay usually fails again.
            await next_invoice()
            async with podwire_cluster.serve(worker, name="second"):
                async with podwire_cluster.chaos(targets=["first", "second", "redis"]):
                    await asyncio.sleep(3)
                await next_invoice()

        url = await podwire_cluster.url("redis")
        async with redis.from_url(url.replace("http:", "redis:"), socket_timeout=60) as client:
            numbers = sorted(map(int, await client.hvals("invoices")))

    assert numbers, "no invoice was stored"
    assert numbers == list(range(1, len(numbers) + 1))
