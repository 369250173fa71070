"""The fault search finds a lease without fencing."""

import asyncio

import pytest
from leases import store_app, worker_app

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)


@pytest.mark.podwire(time="virtual", explore=200)
@pytest.mark.parametrize(
    "fencing", [pytest.param(False, id="planted", marks=PLANTED), pytest.param(True, id="fixed")]
)
async def test_no_update_is_lost(podwire_cluster, fencing):
    writes: list[int] = []
    async with (
        podwire_cluster.serve(store_app(writes, fencing=fencing), name="store", port=80),
        podwire_cluster.serve(worker_app, name="worker", port=80, replicas=2),
    ):
        async with podwire_cluster.chaos():
            await asyncio.sleep(15)
        await asyncio.sleep(5)

    assert writes, "the workers never wrote"
    assert writes == list(range(1, len(writes) + 1))
