"""/metrics of the API server and the kubelets: the values are those of what happened."""

import asyncio
from typing import TYPE_CHECKING

import pytest
from prometheus_client.parser import text_string_to_metric_families

from podwire.agents.apiserver.handlers.request_counts import MAX_SERIES, Labels, RequestCounts
from podwire.agents.node.control.failures.drop_log import MAX_FLOWS

if TYPE_CHECKING:
    from podwire import Cluster


async def value(cluster: Cluster, name: str, **labels: str) -> float:
    """Return the sum of the API server's samples that have these labels."""
    response = await cluster._api.client.raw("GET", "/metrics")
    assert response.status == 200
    families = text_string_to_metric_families(response.body.decode())
    samples = (each for family in families for each in family.samples if each.name == name)
    return sum(each.value for each in samples if labels.items() <= each.labels.items())


@pytest.mark.podwire(time="virtual", nodes=1, dns=False, rbac=True)
async def test_the_api_server_counts_requests_and_objects(podwire_cluster: Cluster) -> None:
    cluster, api = podwire_cluster, podwire_cluster._api.client
    await cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}})
    before = await value(cluster, "apiserver_request_total", resource="secrets", code="404")
    for path in ("b", "c", "a/typo", "a/another-typo"):
        assert (await api.raw("GET", f"/api/v1/namespaces/default/secrets/{path}")).status == 404
    labels = {"resource": "secrets", "code": "404", "subresource": ""}
    assert await value(cluster, "apiserver_request_total", **labels) == before + 4
    assert await value(cluster, "apiserver_resource_objects", resource="secrets") == 1
    assert await value(cluster, "apiserver_longrunning_requests", resource="pods") >= 1
    denied = await api.raw("GET", "/metrics", headers={"Impersonate-User": "nobody"})
    assert denied.status == 403


def test_label_sets_are_bounded() -> None:
    counts = RequestCounts()
    for number in range(MAX_SERIES + 3):
        counts.add(Labels("GET", "example.org", "v1", f"r{number}", "", "cluster"), 200, 0.1)
    assert (len(counts.series), counts.unlabeled) == (MAX_SERIES, 3)


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_a_node_remembers_a_bounded_number_of_drops(podwire_cluster: Cluster) -> None:
    ports = range(20_000, 20_001 + MAX_FLOWS)
    await podwire_cluster.exec("node-0", "nc", "-z", "127.0.0.1", f"{ports[0]}-{ports[-1]}")
    await asyncio.sleep(1)
    async with podwire_cluster._machines.connect("node-0") as node:
        assert [each["port"] for each in await node.drops(clear=True)] == [*ports[1:]]
        assert await node.drops() == []
