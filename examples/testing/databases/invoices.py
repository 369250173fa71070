"""Workers that give consecutive numbers to invoices, guarded by redis-py's lock.

The planted bug: the lock expires while its holder is paused or cut off.  Another worker takes the
lock and uses the next number, and then the first worker uses it too.  In the corrected version,
Redis checks the lock's token and stores the invoice in one atomic step.
"""

import asyncio
import signal
import uuid

import redis.asyncio as redis

LOCK_S = 0.5
STORE_IF_LOCKED = """
if redis.call("GET", KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call("HSET", KEYS[2], ARGV[2], ARGV[3])
"""


async def issue_invoices(notify, *, fencing):
    """Issue invoices, and call ``notify`` after each.  After SIGTERM, finish the current one."""
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with redis.from_url("redis://redis") as client:
        while not stopping.is_set():
            try:
                if await _issue_invoice(client, fencing):
                    notify()
            except redis.RedisError:  # also if the lock is taken, or has expired
                await asyncio.sleep(0.1)


async def _issue_invoice(client, fencing):
    """Return whether the invoice was stored."""
    invoice = uuid.uuid4().hex
    async with client.lock("numbering", timeout=LOCK_S, blocking_timeout=0.3) as lock:
        number = await client.hlen("invoices") + 1
        await asyncio.sleep(0.2)  # rendering the invoice normally takes a fraction of LOCK_S
        if not fencing:
            return await client.hset("invoices", invoice, number)
        store = client.register_script(STORE_IF_LOCKED)
        return await store(keys=[lock.name, "invoices"], args=[lock.local.token, invoice, number])
