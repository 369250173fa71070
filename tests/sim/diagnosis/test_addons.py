"""Add-ons' policies, Gateways and MetalLB's pools are reported if they have no effect."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import EVENTS, SERVICES, Resource
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

Object = dict[str, Any]
GATEWAY_API = "gateway.networking.k8s.io"
pytestmark = pytest.mark.slow


async def define(cluster: Cluster, group: str, kind: str, *, namespaced: bool = True) -> Resource:
    plural = kind.lower() + ("es" if kind.endswith("s") else "s")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    annotations = {"api-approved.kubernetes.io": "unapproved, for a test"}
    await cluster.apply(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{group}", "annotations": annotations},
            "spec": {
                "group": group,
                "scope": "Namespaced" if namespaced else "Cluster",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
            },
        }
    )
    await asyncio.sleep(1)  # of virtual time
    return Resource(group, "v1", plural, kind, namespaced)


async def put(cluster: Cluster, resource: Resource, name: str, **fields: Any) -> None:
    head = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {"name": name}}
    await cluster.apply(head | fields)


async def warnings(cluster: Cluster, reason: str) -> list[str]:
    await asyncio.sleep(5)  # of virtual time
    events = (await cluster._api.client.list(EVENTS)).items
    found = [each for each in events if (each["type"], each["reason"]) == ("Warning", reason)]
    assert all(each["count"] == 1 for each in found)
    return [each["message"] for each in found]


async def causes(cluster: Cluster) -> list[str]:
    return [each.cause for each in await cluster.diagnose()]


@pytest.mark.podwire(time="virtual", nodes=2, network="calico")
async def test_policies_of_other_networks(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    policies = [
        await define(cluster, "cilium.io", "CiliumNetworkPolicy"),
        await define(cluster, "crd.antrea.io", "NetworkPolicy"),
    ]
    await put(cluster, await define(cluster, "cilium.io", "CiliumEndpoint"), "other")
    await put(cluster, await define(cluster, "example.com", "BackupPolicy"), "other")
    assert await causes(cluster) == []
    for resource in policies:
        await put(cluster, resource, "deny")
    traced = await cluster.trace("client", "web:80")
    assert traced.delivered
    notes = [line for line in str(traced).splitlines() if line.startswith("Note:")]
    for texts in (await warnings(cluster, "NotEmulated"), await causes(cluster), notes):
        assert len(texts) == len(policies)
        for each in policies:
            assert any(each.kind in text and f"({each.group}) has no" in text for text in texts)
    await sh(cluster, "node-0", "kubectl delete crd ciliumnetworkpolicys.cilium.io")
    assert len(await causes(cluster)) == len(policies) - 1


@pytest.mark.podwire(time="virtual", nodes=1, network="flannel")
@pytest.mark.parametrize(
    ("group", "kind"),
    [
        ("crd.projectcalico.org", "GlobalNetworkPolicy"),
        ("policy.networking.k8s.io", "ClusterNetworkPolicy"),
    ],
)
async def test_calicos_policies_on_another_network(
    podwire_cluster: Cluster, group: str, kind: str
) -> None:
    cluster = podwire_cluster
    await put(cluster, await define(cluster, group, kind, namespaced=False), "deny")
    for texts in (await warnings(cluster, "NotEmulated"), await causes(cluster)):
        assert [f"({group}) has no effect" in text for text in texts] == [True]


def conditions(**statuses: str) -> Object:
    rest = {"reason": "Why", "message": "details"}
    return {"conditions": [{"type": k, "status": v, **rest} for k, v in statuses.items()]}


@pytest.mark.podwire(time="virtual", nodes=1)
async def test_gateways_listeners_and_routes(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    classes = await define(cluster, GATEWAY_API, "GatewayClass", namespaced=False)
    gateways = await define(cluster, GATEWAY_API, "Gateway")
    routes = await define(cluster, GATEWAY_API, "GRPCRoute")
    good, bad = conditions(Accepted="True", Conflicted="False"), conditions(ResolvedRefs="False")

    async def gateway(status: object) -> str:
        spec = {"gatewayClassName": "own", "listeners": [{"name": "http"}]}
        await put(cluster, gateways, "edge", spec=spec, status=status)
        return "\n".join(await causes(cluster))

    async def route(parents: list[Object], *statuses: Object) -> str:
        await put(cluster, routes, "r", spec={"parentRefs": parents}, status={"parents": statuses})
        return "\n".join(await causes(cluster))

    assert "its GatewayClass own does not exist" in await gateway("malformed")
    await put(cluster, classes, "own", spec={"controllerName": "example.com/c"})
    assert "example.com/c of its GatewayClass" in await gateway(conditions(Accepted="Unknown"))
    found = await gateway(conditions(Accepted="True", Programmed="False"))
    assert found == "Gateway edge has Programmed=False (Why: details)."
    found = await gateway(good | {"listeners": [{"name": "http", **bad}]})
    assert "listener http with ResolvedRefs=False" in found
    assert "http, which no controller" in await gateway(good | {"listeners": [{"name": "old"}]})
    assert not await gateway(good | {"listeners": [{"name": "http", **good}]})

    edge, typo = {"name": "edge"}, {"name": "egde"}
    served = {"parentRef": edge | {"kind": "Gateway", "namespace": "default"}, **good}
    assert "it has no parentRefs" in await route([])
    assert "GRPCRoute r is not claimed" in await route([edge])
    assert (await route([edge, typo], served)).endswith("default/egde, which does not exist.")
    assert "default/edge, ResolvedRefs=False (Why: details)" in await route([edge], served | bad)
    # The status of a former parent is stale.
    assert not await route([edge], served, {"parentRef": typo, **bad})

    sets = await define(cluster, GATEWAY_API, "ListenerSet")

    async def listener_set(parent: Object, status: Object) -> str:
        spec = {"parentRef": parent, "listeners": [{"name": "b"}]}
        await put(cluster, sets, "more", spec=spec, status=status)
        return "\n".join(await causes(cluster))

    found = await listener_set(edge, conditions(Accepted="Unknown"))
    assert found.startswith("ListenerSet more is not claimed")
    assert found.endswith("its parent Gateway default/edge.")
    assert "default/egde, which does not exist" in await listener_set(typo, {})
    found = await listener_set(edge, good | {"listeners": [{"name": "b", **bad}]})
    assert "listener b with ResolvedRefs=False" in found
    assert not await listener_set(edge, good | {"listeners": [{"name": "b", **good}]})


@pytest.mark.podwire(time="virtual", nodes=2, ip_family="dual")
async def test_a_service_that_metallb_would_leave_pending(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    patch = {"spec": {"type": "LoadBalancer", "ipFamilyPolicy": "RequireDualStack"}}
    await cluster._api.client.patch(SERVICES, "default", "web", patch)
    assert await warnings(cluster, "FallbackPoolUsed") == await causes(cluster) == []

    async def pool(*addresses: str) -> None:
        await cluster.apply(
            "apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\n"
            "metadata: {name: own, namespace: metallb-system}\n"
            f"spec: {{addresses: {[*addresses]}}}"
        )

    await pool("172.17.5.0/28")
    (event,), (cause,) = await warnings(cluster, "FallbackPoolUsed"), await causes(cluster)
    assert event.endswith("pending: pool own has no IPv6 addresses")
    assert "pending: pool own has no IPv6 addresses; IPAddressPool" in cause
    await pool("172.17.5.0/28", "fd00:172:17::5:0/120")
    (moved,) = await warnings(cluster, "AddressChanged")
    assert "from 172.17.7.129," in moved
    assert await causes(cluster) == []
