"""The carts are in a real PostgreSQL."""

import pytest

pytestmark = [pytest.mark.podwire(nodes=1), pytest.mark.usefixtures("database")]


async def cart_in_each_replica(http, customer):
    """Request a cart until both replicas have responded, and return it by their names."""
    carts: dict[str, list[str]] = {}
    while len(carts) < 2:
        response = await http.get(f"/carts/{customer}")
        carts[response.headers["Served-By"]] = await response.json()
    return carts


async def test_all_replicas_show_the_same_cart(http):
    await cart_in_each_replica(http, 1)
    await http.put("/carts/1/apple")
    for pod, cart in (await cart_in_each_replica(http, 1)).items():
        assert cart == ["apple"], f"{pod} has a stale cart"


async def test_the_shop_replaces_dead_connections(cluster, http):
    await cart_in_each_replica(http, 1)  # now each has a connection in its pool
    await cluster.reset("deployment/web", "postgres-0", silent=True)
    response = await http.put("/carts/1/apple")
    assert response.status == 204


async def test_a_cart_outlives_the_pod_of_the_database(cluster, http):
    await http.put("/carts/1/apple")
    await cluster.rollout_restart("statefulset/postgres")
    await cluster.wait("statefulset/postgres", timeout=60)
    response = await http.get("/carts/1")
    assert await response.json() == ["apple"]
