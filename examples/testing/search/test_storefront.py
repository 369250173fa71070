"""The fault search finds a missing timeout."""

import asyncio
import time

import pytest
from storefront import recommendations_app, storefront_app

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)


@pytest.mark.podwire(time="virtual", explore=200)
@pytest.mark.parametrize(
    "timeout_s", [pytest.param(None, id="planted", marks=PLANTED), pytest.param(0.5, id="fixed")]
)
async def test_the_page_loads_within_a_second(podwire_cluster, timeout_s):
    async with (
        podwire_cluster.serve(recommendations_app(), name="recommendations", port=80),
        podwire_cluster.serve(storefront_app(timeout_s=timeout_s), name="storefront", port=80),
        # The client runs in the storefront's pod, and only the optional service fails.
        podwire_cluster.session(pod="storefront") as http,
        podwire_cluster.chaos(targets="recommendations"),
    ):
        for _ in range(20):
            start = time.monotonic()
            page = await (await http.get("http://localhost/")).json()
            assert page["product"] == "apple"
            assert time.monotonic() - start < 1
            await asyncio.sleep(0.5)
