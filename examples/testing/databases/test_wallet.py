"""The fault search finds a transaction that commits twice on a real PostgreSQL."""

import asyncio
import collections
import contextlib
import functools
from urllib.parse import urlsplit

import pytest
from wallet import Database, take_payments

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)
# Each commit takes 100 ms, as with a distant synchronous replica, so faults often hit one.
SLOW_COMMITS = ("--commit_delay=100000", "--commit_siblings=0")


@pytest.mark.podwire(nodes=1, explore=30)
@pytest.mark.parametrize(
    "idempotent", [pytest.param(False, id="planted", marks=PLANTED), pytest.param(True, id="fixed")]
)
async def test_each_payment_is_recorded_once(podwire_cluster, postgres, idempotent):
    confirmed, progress = set(), asyncio.Event()

    def confirm(order):
        confirmed.add(order)
        progress.set()

    async def next_payment():
        progress.clear()
        await asyncio.wait_for(progress.wait(), 60)

    wallet = functools.partial(take_payments, confirm, idempotent=idempotent)
    async with postgres(*SLOW_COMMITS):
        async with podwire_cluster.serve(wallet, name="wallet"):
            await next_payment()
            async with podwire_cluster.chaos(targets=["wallet", "db"]):
                await asyncio.sleep(3)
            await next_payment()

        address = urlsplit(await podwire_cluster.url("db"))
        with contextlib.closing(Database(address.hostname, address.port)) as database:
            rows = await asyncio.wait_for(database.transaction("SELECT order_id FROM payments"), 60)

    payments = collections.Counter(row["order_id"] for row in rows)
    assert confirmed - payments.keys() == set()
    assert [order for order, count in payments.items() if count > 1] == []
