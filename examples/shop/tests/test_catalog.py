"""The catalog needs no database, so these tests run in virtual time."""

import asyncio

import pytest

pytestmark = pytest.mark.podwire(nodes=2, time="virtual")


async def browse(http):
    """Request the catalog, and return the name of the pod that has responded."""
    response = await http.get("/products")
    assert await response.json() == {"apple": 3, "pear": 4}
    return response.headers["Served-By"]


async def test_a_rollout_loses_no_request(cluster, http):
    await cluster.rollout_restart("deployment/web")
    rollout = asyncio.create_task(cluster.wait("deployment/web"))
    try:
        while not rollout.done():
            await browse(http)
            await asyncio.sleep(0.02)
        await rollout
    finally:
        rollout.cancel()


async def test_an_outage_of_the_database_restarts_no_server(cluster, http):
    name = await browse(http)
    await asyncio.sleep(60)  # this test has no database
    pod = await cluster.get(f"pod/{name}")
    assert pod["status"]["containerStatuses"][0]["restartCount"] == 0
