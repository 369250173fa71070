"""A fresh mistake is listed first and undone; what was always closed is opened only on request."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from tests.sim.diagnosis.test_gateways import gateway, put, to
from tests.sim.diagnosis.test_object_remedies import SETTLE_S, paste
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow


async def run(cluster: Cluster, script: str) -> None:
    await sh(cluster, "node-0", script)
    await asyncio.sleep(SETTLE_S)  # of virtual time


async def create(cluster: Cluster, version: str, kind: str, name: str, **spec: Any) -> None:
    namespace, _, name = name.rpartition("/")
    obj = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
    await cluster.apply(obj, namespace=namespace or "default")
    await asyncio.sleep(SETTLE_S)  # of virtual time


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_broken_references_are_restored(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await run(cluster, "kubectl create ns dev; kubectl create ns team; kubectl label ns team a=b")
    admitted = {"from": "Selector", "selector": {"matchLabels": {"a": "b"}}}
    await gateway(cluster, allowedRoutes={"namespaces": admitted})
    parents = [{"name": "edge", "namespace": "default"}]
    await put(cluster, "HTTPRoute", "dev/debug", parentRefs=parents)
    source = {"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "namespace": "team"}
    grant = {"from": [source], "to": [{"group": "", "kind": "Service"}]}
    await put(cluster, "ReferenceGrant", "for-team", **grant)
    rules = [{"backendRefs": [to("web", namespace="default")]}]
    await put(cluster, "HTTPRoute", "team/pay", parentRefs=parents, rules=rules)
    (closed,) = await cluster.diagnose()
    assert closed.remedy.startswith("This opens Gateway edge to all routes of the namespace dev.")

    for mistake, target in (
        ("kubectl label ns team a-", "Namespace team"),
        ("kubectl delete referencegrant for-team", "ReferenceGrant for-team"),
    ):
        await run(cluster, mistake)
        fresh, second = await cluster.diagnose()
        assert (fresh.changes[0].target, second.cause) == (target, closed.cause)
        assert fresh.changes[0].summary in fresh.cause
        assert fresh.remedy.endswith(fresh.changes[0].undo)
        await paste(cluster, fresh.remedy)
        assert [finding.cause for finding in await cluster.diagnose()] == [closed.cause]


@pytest.mark.podwire(time="virtual", nodes=2, clients=1)
async def test_a_misspelled_pool_does_not_announce_another(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(pod("web", "node-1"))

    async def metallb(kind: str, name: str, **spec: Any) -> None:
        await create(cluster, "metallb.io/v1beta1", kind, f"metallb-system/{name}", **spec)

    await metallb("IPAddressPool", "pub", addresses=["172.17.6.0/28"])
    await metallb("IPAddressPool", "priv", addresses=["172.17.6.64/28"], autoAssign=False)
    await metallb("L2Advertisement", "link", ipAddressPools=["public"])
    await cluster.apply(service("shop", "web", type="LoadBalancer"))
    await cluster.apply(service("admin", "web"))
    await run(cluster, "kubectl annotate service admin metallb.io/address-pool=priv")
    await run(cluster, """kubectl patch service admin -p '{"spec":{"type":"LoadBalancer"}}'""")
    by_name = {finding.subject.name: finding for finding in await cluster.diagnose()}
    assert "public" not in by_name["admin"].cause
    await paste(cluster, by_name["shop"].remedy)
    (closed,) = await cluster.diagnose()
    assert closed.remedy.startswith(
        "This opens all addresses of pool priv to clients. Only if that is intended, "
    )

    await run(cluster, "kubectl -n metallb-system delete l2advertisement link")
    fresh, second = await cluster.diagnose()
    assert (fresh.subject.name, second.remedy) == ("shop", closed.remedy)
