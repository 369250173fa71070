"""Clients that still use the former address of a Service, or the former port of a Gateway."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=2, clients=1)]


async def balanced(cluster: Cluster, name: str, app: str, **spec: Any) -> dict[str, Any]:
    """Create a LoadBalancer Service, and return it with its address."""
    await cluster.apply(service(name, app, type="LoadBalancer", **spec))
    await asyncio.sleep(5)  # of virtual time
    return await cluster.get(f"service/{name}")


def address_of(balancer: dict[str, Any]) -> str:
    return str(balancer["status"]["loadBalancer"]["ingress"][0]["ip"])


async def test_an_address_that_has_passed_to_another_service(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await cluster.apply(pod("wiki", "node-0"))
    shop = await balanced(cluster, "shop", "web")
    address, cluster_ip = address_of(shop), shop["spec"]["clusterIP"]
    ports = shop["spec"]["ports"]
    await sh(cluster, "node-0", "kubectl delete service shop; sleep 2")
    await balanced(cluster, "wiki", "wiki", clusterIP=cluster_ip, ports=ports)
    moved = address_of(await balanced(cluster, "shop", "web"))
    for source, target in (
        ("client-0", f"{address}:80"),
        ("client-0", f"node-0:{ports[0]['nodePort']}"),
        ("client", f"{cluster_ip}:80"),
    ):
        traced = await cluster.trace(source, target)
        assert (traced.delivered, traced.cause) == (True, ""), traced
        assert "now belongs to Service wiki, but Service shop had it" in traced.text
        assert "(Service shop was deleted)" in traced.text
    for source, target in (("client", "wiki:80"), ("client-0", f"{moved}:80")):
        assert "now belongs" not in (await cluster.trace(source, target)).text

    await sh(cluster, "node-0", "kubectl delete service wiki shop; sleep 2")
    assert address_of(await balanced(cluster, "shop", "web")) == address
    assert "Service shop had it until" in (await cluster.trace("client-0", f"{moved}:80")).cause


async def test_a_server_that_calls_a_former_cluster_ip(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    former = (await cluster.get("service/web"))["spec"]["clusterIP"]
    await sh(cluster, "node-0", "kubectl delete service web; sleep 2")
    assert not (await cluster.trace("w1", f"{former}:80")).delivered
    assert await cluster.diagnose(notes=True) == []

    await asyncio.sleep(1)  # of virtual time
    await cluster.exec("w1", "curl", "-m", "2", former)
    (note,) = await cluster.diagnose(notes=True)
    assert (note.kind, note.is_note, note.subject.name) == ("stale-address", True, "w1")
    assert note.cause.endswith("it is a former address of Service web.")


async def test_a_listener_that_has_moved(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)

    async def put(kind: str, **spec: Any) -> None:
        head = {"apiVersion": "gateway.networking.k8s.io/v1", "kind": kind}
        manifest = json.dumps(head | {"metadata": {"name": "edge"}, "spec": spec})
        await sh(cluster, "node-0", f"echo '{manifest}' | kubectl apply -f -; sleep 15")

    async def listen(port: int) -> None:
        listener = {"name": "http", "protocol": "HTTP", "port": port}
        await put("Gateway", gatewayClassName="podwire", listeners=[listener])

    async def attach(**reference: int) -> None:
        rules = [{"backendRefs": [{"name": "web", "port": 80}]}]
        parents = [{"name": "edge", **reference}]
        await put("HTTPRoute", parentRefs=parents, hostnames=["shop.test"], rules=rules)

    await listen(80)
    await attach()
    await listen(8080)
    address = (await cluster.get("gateway/edge"))["status"]["addresses"][0]["value"]
    for target in ("http://shop.test/", f"http://{address}/", "gateway/edge:80"):
        traced = await cluster.trace("client-0", target)
        assert "in Gateway edge, spec.listeners[0].port changed from 80 to 8080" in traced.cause
        assert traced.changes, traced
    await sh(cluster, "node-0", traced.remedy.partition(": ")[2] + "; sleep 15")
    assert (await cluster.trace("client-0", "http://shop.test/")).delivered

    await listen(8080)
    await attach(port=8080)
    traced = await cluster.trace("client-0", f"http://{address}/")
    assert traced.remedy.endswith("an undo would detach HTTPRoute edge.")
