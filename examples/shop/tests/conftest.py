"""Deploys the shop's manifests, with its code and the host's PostgreSQL in place of the images."""

from pathlib import Path

import aiohttp
import pytest

MANIFESTS = Path(__file__).parents[1] / "manifests"
POSTGRES = ["sh", Path(__file__).with_name("postgres.sh")]


@pytest.fixture
async def cluster(podwire_cluster):
    """A cluster with the shop's configuration and policy."""
    await podwire_cluster.apply(MANIFESTS / "config.yaml")
    await podwire_cluster.apply(MANIFESTS / "policy.yaml")
    return podwire_cluster


@pytest.fixture
async def database(cluster):
    """PostgreSQL with the shop's tables.  It is a real process, so it needs real time."""
    async with (
        cluster.run(POSTGRES, image="postgres", allow_programs=["pg_isready"]),
        cluster.serve("shop.migrate:main", image="shop", container="migrate"),
    ):
        await cluster.apply(MANIFESTS / "postgres.yaml")
        await cluster.wait("statefulset/postgres", timeout=60)
        await cluster.apply(MANIFESTS / "migrate.yaml")
        await cluster.wait("job/migrate", timeout=60)
        yield


@pytest.fixture
async def http(cluster):
    """A client of the running shop.  Each request has a new connection, and waits up to 10 s."""
    async with cluster.serve("shop.main:app", image="shop", container="web"):
        await cluster.apply(MANIFESTS / "web.yaml")
        await cluster.wait("deployment/web", timeout=60)
        async with cluster.session(
            base_url="http://shop",
            headers={"Connection": "close"},
            timeout=aiohttp.ClientTimeout(total=10),
            raise_for_status=True,
        ) as session:
            yield session
