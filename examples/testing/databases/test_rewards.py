"""The fault search finds a dramatiq task that is not idempotent, with a real Redis as broker."""

import asyncio
import collections
import functools

import pytest
import redis
from dramatiq.brokers.redis import RedisBroker
from rewards import reward_task, work

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)


@pytest.mark.podwire(nodes=1, explore=30)
@pytest.mark.parametrize(
    "idempotent", [pytest.param(False, id="planted", marks=PLANTED), pytest.param(True, id="fixed")]
)
async def test_no_order_is_rewarded_twice(podwire_cluster, redis_server, idempotent):
    worker = functools.partial(work, idempotent=idempotent)
    async with redis_server():
        url = await podwire_cluster.url("redis")
        with redis.from_url(url.replace("http:", "redis:"), socket_timeout=60) as client:
            reward = reward_task(RedisBroker(client=client), idempotent=idempotent)
            for order in range(12):
                await asyncio.to_thread(reward.send, order)

            async with (
                podwire_cluster.serve(worker, name="worker"),
                podwire_cluster.chaos(targets="worker"),
            ):
                await asyncio.sleep(2)

            # If the reply to a fetch is lost, dramatiq holds those messages until the worker exits.
            async with podwire_cluster.serve(worker, name="next-worker"):
                await asyncio.to_thread(reward.broker.join, "default", timeout=60_000)
            credits = collections.Counter(await asyncio.to_thread(client.lrange, "credits", 0, -1))

    assert credits, "no order was rewarded"
    assert [order for order, count in credits.items() if count > 1] == []
