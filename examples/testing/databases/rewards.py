"""A dramatiq task that credits an order's reward points, and then sends a mail.

The planted bug: the task assumes that it runs once.  If its worker dies before it has acknowledged
the message, the broker delivers the message again, and the order is credited twice.  The corrected
task marks the order and credits it in one atomic step, so a second run changes nothing.
"""

import asyncio
import signal
import time

import dramatiq
import redis
from dramatiq.brokers.redis import RedisBroker

CREDIT_ONCE = """
if redis.call("SADD", KEYS[1], ARGV[1]) == 1 then redis.call("RPUSH", KEYS[2], ARGV[1]) end
"""


def reward_task(broker, *, idempotent):
    """Return the task, which keeps its data in the broker's Redis."""
    client = broker.client
    credit_once = client.register_script(CREDIT_ONCE)

    @dramatiq.actor(broker=broker, min_backoff=100, max_backoff=500)
    def reward(order):
        if idempotent:
            credit_once(keys=["rewarded", "credits"], args=[order])
        else:
            client.rpush("credits", order)
        time.sleep(0.15)  # sending the mail

    return reward


async def work(*, idempotent):
    """Run the tasks in the queue until SIGTERM, as the ``dramatiq`` command does."""
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    client = redis.from_url("redis://redis", socket_timeout=60)
    # A dead worker's messages are delivered again after half a second, instead of minutes.
    broker = RedisBroker(client=client, heartbeat_timeout=500, maintenance_chance=1_000_000)
    reward_task(broker, idempotent=idempotent)
    worker = dramatiq.Worker(broker, worker_threads=1, worker_timeout=200)
    worker.start()
    await stopping.wait()
    await asyncio.to_thread(worker.stop)
