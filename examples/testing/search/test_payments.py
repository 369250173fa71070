"""The fault search finds a retry that is not idempotent."""

import asyncio
import collections
import contextlib

import aiohttp
import pytest
from payments import bank_app, shop_app

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)


@pytest.mark.podwire(time="virtual", explore=200)
@pytest.mark.parametrize(
    "idempotent", [pytest.param(False, id="planted", marks=PLANTED), pytest.param(True, id="fixed")]
)
async def test_nobody_pays_twice(podwire_cluster, idempotent):
    ledger: dict[str, str] = {}
    async with (
        podwire_cluster.serve(bank_app(ledger), name="bank", port=80),
        podwire_cluster.serve(shop_app(idempotent=idempotent), name="shop", port=80),
        podwire_cluster.session(timeout=aiohttp.ClientTimeout(total=10)) as http,
        podwire_cluster.chaos(),
    ):
        for order in range(20):
            with contextlib.suppress(aiohttp.ClientError, TimeoutError):  # the customer gives up
                await http.post(f"http://shop/orders/{order}")
            await asyncio.sleep(0.3)

    payments = collections.Counter(ledger.values())
    assert [order for order, count in payments.items() if count > 1] == []
