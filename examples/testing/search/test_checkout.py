"""The fault search finds the requests that a rolling update loses without a preStop delay."""

import asyncio

import pytest
from checkout import checkout_app

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)


@pytest.mark.podwire(time="virtual", explore=200)
@pytest.mark.parametrize(
    "pre_stop", [pytest.param(0, id="planted", marks=PLANTED), pytest.param(5, id="fixed")]
)
async def test_a_rolling_update_loses_no_order(podwire_cluster, pre_stop):
    async with (
        podwire_cluster.serve(
            checkout_app, name="checkout", port=80, kind="Deployment", replicas=2, pre_stop=pre_stop
        ),
        # Each order comes from another customer, on a new connection.
        podwire_cluster.session(headers={"Connection": "close"}) as http,
        podwire_cluster.chaos(faults=["rollout_restart"]),
    ):
        for order in range(50):
            response = await http.post(f"http://checkout/orders/{order}")
            assert await response.json() == {"accepted": str(order)}
            await asyncio.sleep(0.02)
