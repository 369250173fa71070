"""A kubelet's /metrics agree with the node's own tools."""

from typing import TYPE_CHECKING

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.builders import pod

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.e2e


async def scrape(cluster: Cluster, path: str = "metrics") -> dict[tuple[str, ...], float]:
    response = await cluster._api.client.raw("GET", f"/api/v1/nodes/node-0/proxy/{path}")
    assert response.headers["Content-Type"].startswith("text/plain; version=0.0.4")
    families = text_string_to_metric_families(response.body.decode())
    return {(s.name, *s.labels.values()): s.value for each in families for s in each.samples}


@pytest.mark.podwire(nodes=1, dns=False)
async def test_pods_routes_sessions_and_drops(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(pod("web"))
    await cluster.wait("pod/web")
    address = (await cluster.get("pod/web"))["status"]["podIP"]
    await cluster.exec("node-0", "iptables", "-I", "OUTPUT", "-d", address, "-j", "DROP")
    await cluster.exec("node-0", "ping", "-c1", "-W1", address)
    found = await scrape(cluster)
    routes = (await cluster.exec("node-0", "ip", "route")).stdout.splitlines()
    assert found["podwire_routes",] == len(routes)
    assert found["podwire_dropped_packets_total", "netfilter_drop"] == 1
    assert found["podwire_sessions", "API", "up"] == 1
    assert found["kubelet_running_pods",] == found["kubelet_running_containers", "running"] == 1
    usage = await scrape(cluster, "metrics/resource")
    assert usage["container_cpu_usage_seconds_total", "main", "default", "web"] > 0
