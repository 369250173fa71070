"""``trace`` follows requests through Gateways, and its remedies repair what it finds."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.map.core.details import details
from podwire.map.core.scene.inventory import inventory_of
from podwire.map.core.snapshot import Snapshot, View
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

Object = dict[str, Any]
pytestmark = pytest.mark.slow
ROUTE, URL = "httproute/shop", "http://shop.example/cart"
HTTP = {"name": "http", "protocol": "HTTP", "port": 80}
CART = {"path": {"type": "PathPrefix", "value": "/cart"}}


async def put(cluster: Cluster, kind: str, name: str, **spec: Any) -> None:
    namespace, _, name = name.rpartition("/")
    metadata = {"name": name, "namespace": namespace or "default"}
    head = {"apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": metadata}
    script = f"echo '{json.dumps(head | {'spec': spec})}' | kubectl apply -f -"
    await sh(cluster, "node-0", script)
    await asyncio.sleep(8 if kind == "Gateway" else 2)  # of virtual time


async def gateway(cluster: Cluster, name: str = "edge", of: str = "podwire", **own: Any) -> None:
    await put(cluster, "Gateway", name, gatewayClassName=of, listeners=[HTTP | own])


def to(name: str, **fields: Any) -> Object:
    return {"name": name, "port": 80} | fields


async def route(cluster: Cluster, *backends: Object, **spec: Any) -> None:
    rules = [{"matches": [CART], "backendRefs": [*backends] or [to("web")]}]
    base = {"parentRefs": [{"name": "edge"}], "hostnames": ["shop.example"], "rules": rules}
    await put(cluster, "HTTPRoute", "shop", **base | spec)


async def is_healthy(cluster: Cluster) -> None:
    for target in (ROUTE, URL):
        traced = await cluster.trace("client", target)
        assert traced.delivered, traced
    assert [each.cause for each in await cluster.diagnose()] == []


async def fails(cluster: Cluster, cause: str, *, repairs: bool = False) -> None:
    """Expect the cause from both traces and from ``diagnose``, and run the remedy's command."""
    for target in (ROUTE, URL):
        traced = await cluster.trace("client", target)
        assert not traced.delivered, traced
        assert cause in traced.cause, traced
        assert "kubectl" in traced.remedy
    (found,) = await cluster.diagnose()
    assert cause in found.cause
    if repairs:
        await sh(cluster, "node-0", traced.remedy.partition(": ")[2])
        await asyncio.sleep(2)  # of virtual time
        await is_healthy(cluster)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_faults_of_attachment(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await gateway(cluster, of="podwrie")
    await route(cluster)
    await fails(cluster, "its GatewayClass podwrie does not exist", repairs=True)
    text = str(await cluster.trace("client", "gateway/edge"))
    for stage in ("Gateway edge, listener http", "shop, rules[0]: PathPrefix /cart", "web:80"):
        assert stage in text

    address = await sh(
        cluster, "node-0", "kubectl get gtw edge -o jsonpath={.status.addresses..value}"
    )
    for url, cause in (
        ("http://shop.example/carts", "no rule for GET /carts at shop.example"),
        (f"http://{address}/cart", f"does not serve the host {address}"),
        ("https://shop.example/cart", "no listener on port 443, only on 80"),
    ):
        traced = await cluster.trace("client", url)
        assert not traced.delivered
        assert cause in traced.cause, traced

    await route(cluster, parentRefs=[{"name": "egde"}])
    await fails(cluster, "Gateway default/egde, which does not exist", repairs=True)
    await route(cluster, parentRefs=[{"name": "edge", "sectionName": "web"}])
    await fails(cluster, "no listener named web, only http (port 80)")
    await gateway(cluster, "kube-public/shared", hostname="*.example")
    parents = [{"name": "shared", "namespace": "kube-public"}]
    await route(cluster, parentRefs=parents)
    await fails(cluster, "admit HTTPRoutes of the namespace default", repairs=True)
    await gateway(cluster, hostname="*.test")
    await route(cluster)
    await fails(cluster, "matches the listeners' *.test; the route has shop.example")


@pytest.mark.podwire(time="virtual", nodes=2, network="calico")
async def test_faults_of_backends(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await gateway(cluster)
    await route(cluster, to("wbe"))
    await fails(cluster, "default/wbe does not exist; there is a Service web", repairs=True)
    await route(cluster, to("web", weight=9), to("web", port=81))
    assert "about 10 % of attempts fail" in str(await cluster.trace("client", ROUTE))
    await fails(cluster, "has no TCP port 81, only 80", repairs=True)

    for each in (pod("pay", "node-1"), service("pay")):
        await cluster.apply(each, namespace="kube-public")
    await route(cluster, to("pay", namespace="kube-public"))
    await fails(cluster, "no ReferenceGrant in the namespace kube-public", repairs=True)

    await cluster.apply(service("idle", "wbe"))
    await route(cluster, to("web"), to("idle"))
    await fails(cluster, "Service idle")
    await sh(cluster, "node-0", "kubectl delete service idle")

    canary = {"matches": [CART | {"headers": [{"name": "env", "value": "canary"}]}]}
    await route(cluster, rules=[canary | {"backendRefs": [to("web")]}])
    assert "/cart, header env=canary" in str(await cluster.trace("client", ROUTE))
    assert "only [PathPrefix /cart, header env" in (await cluster.trace("client", URL)).cause
    await route(cluster, rules=[{"matches": [{"method": "POST"}], "backendRefs": [to("web")]}])
    with pytest.raises(UsageError, match="no GET request for rules"):
        await cluster.trace("client", ROUTE)

    await route(cluster)
    snapshot = Snapshot(await evidence_of(cluster))
    box = inventory_of(snapshot, View()).services["gateway/default/edge"]
    assert box.addresses[1:] == ("shop → web",)
    assert [each.partition("/")[0] for each in box.endpoints] == ["pod", "service"]
    tables = (details(snapshot, box.key) or {})["tables"]
    assert tables[-1]["rows"] == [["shop", "shop.example", "PathPrefix /cart", "web:80"]]

    await cluster.apply(
        "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: closed}\n"
        "spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{podSelector: {}}]}]}"
    )
    await asyncio.sleep(5)  # of virtual time
    await fails(cluster, "NetworkPolicy closed", repairs=True)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_the_gateway_of_another_controller(podwire_cluster: Cluster) -> None:
    """nginx stands in for the proxy; its listener has the pod's port, as Traefik's does."""
    cluster = podwire_cluster
    await set_scene(cluster)
    await cluster.apply(pod("proxy", "node-0"))
    ports = [{"port": 8080, "targetPort": 80}]
    await cluster.apply(service("proxy", clusterIP="10.3.0.80", ports=ports))
    await put(cluster, "GatewayClass", "own", controllerName="example.com/own")
    await gateway(cluster, of="own")
    await route(cluster, rules=[{"backendRefs": [to("web")]}])
    assert "example.com/own has published none" in (await cluster.trace("client", ROUTE)).cause
    status = {"status": {"addresses": [{"value": "10.3.0.80"}]}}
    await cluster._api.client.patch(GATEWAYS, "default", "edge", status, subresource="status")
    traced = await cluster.trace("client", ROUTE)
    assert traced.delivered, traced
    assert "node-0/proxy   HTTPRoute shop, rules[0]: PathPrefix /" in str(traced)
