"""Tests a kopf operator that runs in the test process against a dedicated cluster."""

from __future__ import annotations

import asyncio

import kopf
import pytest
from pages_operator import DEFINITION, registry

from podwire import Cluster

PAGE = """
apiVersion: example.org/v1
kind: Page
metadata: {name: greeting}
spec: {text: hello}
"""


@pytest.mark.asyncio
async def test_operator_serves_a_page_and_cleans_up(monkeypatch: pytest.MonkeyPatch) -> None:
    # kopf does not wait until its TLS connections have closed.  Unlike the fixture
    # podwire_cluster, this cluster stops while the event loop can still finish closing them.
    async with Cluster(nodes=1) as cluster:
        monkeypatch.setenv("KUBECONFIG", str(cluster.kubeconfig))
        await serve_and_delete_a_page(cluster)


async def serve_and_delete_a_page(cluster: Cluster) -> None:
    await cluster.apply(DEFINITION)
    ready, stop = asyncio.Event(), asyncio.Event()
    operator = asyncio.create_task(
        kopf.operator(
            registry=registry(cluster.apply),
            namespaces=["default"],
            standalone=True,
            ready_flag=ready,
            stop_flag=stop,
        )
    )
    await ready.wait()
    await cluster.apply(PAGE)
    await cluster.wait("pod/greeting", "create")
    await cluster.wait("pod/greeting")
    await cluster.wait("service/greeting", "served")
    async with cluster.session() as http, http.get("http://greeting/") as response:
        assert await response.text() == "hello"
    await cluster.delete("page/greeting")
    await cluster.wait("pod/greeting", "delete")
    stop.set()
    await operator
