"""A narrow window: a crash between two writes that are 3 ms apart loses an order's event."""

import asyncio

from common import IS_FIXED, application, search, submit


def shop(orders, events):
    async def order(key):
        await asyncio.sleep(0.05)
        orders.add(key)
        if not IS_FIXED:
            await asyncio.sleep(0.003)
        events.add(key)
        await asyncio.sleep(0.02)

    return application(order=order)


@search
async def test_each_order_has_its_event(podwire_cluster):
    orders, events = set(), set()
    async with podwire_cluster.serve(lambda: shop(orders, events), name="shop", port=80):
        await submit(podwire_cluster, "shop/order")
    assert orders == events
