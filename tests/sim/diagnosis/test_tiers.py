"""Tiers and cluster-wide policies in a whole cluster, and how they are explained."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import EVENTS
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [
    pytest.mark.slow,
    pytest.mark.podwire(time="virtual", nodes=2, network="calico"),
]
GROUP = "policy.networking.k8s.io"
VERSIONS = {
    "ClusterNetworkPolicy": f"{GROUP}/v1alpha2",
    "AdminNetworkPolicy": f"{GROUP}/v1alpha1",
    "BaselineAdminNetworkPolicy": f"{GROUP}/v1alpha1",
    "NetworkPolicy": "networking.k8s.io/v1",
    "GlobalNetworkPolicy": "crd.projectcalico.org/v1",
    "Tier": "crd.projectcalico.org/v1",
}
WEB = "subject: {pods: {namespaceSelector: {}, podSelector: {matchLabels: {app: web}}}}"
ALL = "from: [namespaces: {}]"


async def put(cluster: Cluster, kind: str, name: str, spec: str) -> None:
    head = {"apiVersion": VERSIONS[kind], "kind": kind, "metadata": {"name": name}}
    await cluster.apply(head | {"spec": yaml.safe_load(f"{{{spec}}}")})
    await asyncio.sleep(2)  # of virtual time


async def guard(cluster: Cluster, action: str) -> None:
    rules = f"[{{action: Deny, {ALL}, protocols: [udp: {{destinationPort: {{number: 9}}}}]}}, "
    rules += f"{{name: rest, action: {action}, {ALL}}}]"
    spec = f"tier: Admin, priority: 5, {WEB}, ingress: {rules}"
    await put(cluster, "ClusterNetworkPolicy", "guard", spec)


async def traced(cluster: Cluster, *, is_open: bool) -> str:
    result = await cluster.trace("client", "web:80")
    assert result.delivered is is_open, str(result)
    return str(result)


async def denial_of_new_pod(cluster: Cluster) -> str:
    """Return the cause for a pod that never had access, which names rules instead of a change."""
    await cluster.apply(pod("new", "node-0"))
    await cluster.wait("pod/new")
    return (await cluster.trace("new", "web:80")).cause


async def kinds(cluster: Cluster) -> list[str]:
    return [each.kind for each in await cluster.diagnose()]


async def test_a_trace_names_the_tier_the_rule_and_what_it_overrides(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await put(cluster, "NetworkPolicy", "own", "podSelector: {}, ingress: [{}]")
    await guard(cluster, "Deny")
    assert (
        "ClusterNetworkPolicy guard (tier kube-admin, priority 5) denies TCP port 80 from client "
        'to w1 in ingress rule 2 ("rest"), before NetworkPolicy own, which allows it'
    ) in await traced(cluster, is_open=False)
    assert await kinds(cluster) == []

    await put(cluster, "NetworkPolicy", "own", "podSelector: {}, ingress: []")
    await guard(cluster, "Accept")
    assert "which overrides NetworkPolicy own" in await traced(cluster, is_open=True)

    await guard(cluster, "Pass")
    text = await traced(cluster, is_open=False)
    assert "no rule of default/knp.default.own admits it" in text
    assert 'changed from "Accept" to "Pass", so' in text
    assert "priority 5) passed it to the next tier in rule 2" in await denial_of_new_pod(cluster)

    await cluster.delete("networkpolicy/own")
    await asyncio.sleep(2)  # of virtual time
    assert "admits it" not in await traced(cluster, is_open=True)
    deny = f"{WEB}, ingress: [{{action: Deny, {ALL}}}]"
    await put(cluster, "BaselineAdminNetworkPolicy", "default", deny)
    assert "default (tier kube-baseline) denies" in await traced(cluster, is_open=False)

    allow = f"{WEB}, ingress: [{{action: Allow, {ALL}}}]"
    await put(cluster, "AdminNetworkPolicy", "other", f"priority: 5, {allow}")
    assert await kinds(cluster) == ["policy-overlap"]
    await put(cluster, "AdminNetworkPolicy", "other", f"priority: 4, {allow}")
    assert await kinds(cluster) == []
    await traced(cluster, is_open=True)
    await cluster.delete("anp/other")
    await asyncio.sleep(2)  # of virtual time
    await traced(cluster, is_open=False)


async def test_the_own_address_and_the_host_network_are_exempt(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    host = pod("host", "node-0")
    host["spec"]["hostNetwork"] = True
    await cluster.apply(host)
    await cluster.apply(service("host"))
    await cluster.wait("service/host", "served")
    subject = "subject: {namespaces: {matchLabels: {kubernetes.io/metadata.name: default}}}"
    spec = f"tier: Admin, priority: 0, {subject}, ingress: [{{action: Deny, {ALL}}}]"
    await put(cluster, "ClusterNetworkPolicy", "closed", spec)
    own = (await cluster.get("pod/w1"))["status"]["podIP"]
    pairs = (("w1", own), ("w1", "web"), ("host", own), ("client", "host"), ("client", own))
    found = [(await cluster.trace(source, f"{to}:80")).delivered for source, to in pairs]
    assert found == [True, False, True, True, False]


async def test_calicos_own_tiers(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await put(cluster, "NetworkPolicy", "own", "podSelector: {}, ingress: [{}]")
    spec = "tier: security, selector: app == 'web', ingress: [{action: Allow, protocol: UDP}]"
    await put(cluster, "GlobalNetworkPolicy", "security.udp", spec)
    assert await kinds(cluster) == ["policy-tier-missing"]
    await traced(cluster, is_open=True)

    await put(cluster, "Tier", "security", "order: 100")
    text = await traced(cluster, is_open=False)
    assert "no rule of security.udp admits it" in text
    assert "Tier security was created, so NetworkPolicy own no longer allows" in text
    cause = await denial_of_new_pod(cluster)
    assert "(tier security, no order) denies it, before NetworkPolicy own" in cause
    assert "kubectl create" not in text
    rules = await sh(cluster, "node-1", "iptables-save -t filter")
    assert rules.index("End of tier security. Drop") < rules.index("Start of tier default")

    await put(cluster, "Tier", "security", "order: 100, defaultAction: Pass")
    await traced(cluster, is_open=True)


@pytest.mark.thorough("v1alpha2")
@pytest.mark.parametrize("version", ["v1alpha2", "v1"])
async def test_an_installed_definition_replaces_the_built_in_one(
    podwire_cluster: Cluster, version: str
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    nodes = f"tier: Admin, priority: 7, {WEB}, egress: [{{action: Deny, to: [nodes: {{}}]}}]"
    with pytest.raises(ApiError, match="this peer is not emulated"):
        await put(cluster, "ClusterNetworkPolicy", "nodes", nodes)
    # A rule that accepts can only allow less without its peer.
    await put(cluster, "ClusterNetworkPolicy", "nodes", nodes.replace("Deny", "Accept"))
    assert await kinds(cluster) == ["policy-unenforced"]
    events = (await cluster._api.client.list(EVENTS)).items
    assert [e["involvedObject"]["name"] for e in events if e["reason"] == "NotEmulated"] == [
        "nodes"
    ]

    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    names = {"kind": "ClusterNetworkPolicy", "plural": "clusternetworkpolicies"}
    served = {"name": version, "served": True, "storage": True}
    definition: dict[str, Any] = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": f"clusternetworkpolicies.{GROUP}",
            "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"},
        },
        "spec": {
            "group": GROUP,
            "scope": "Cluster",
            "names": {**names, "shortNames": ["mine"]},
            "versions": [served | {"schema": {"openAPIV3Schema": schema}}],
        },
    }
    await cluster.apply(definition)
    await guard(cluster, "Deny")
    assert "guard" in await sh(cluster, "node-0", "kubectl get mine")
    await traced(cluster, is_open=False)
    with pytest.raises(ApiError, match="supported values"):
        await guard(cluster, "Drop")

    await cluster.delete(f"crd/clusternetworkpolicies.{GROUP}")
    await asyncio.sleep(2)  # of virtual time
    await traced(cluster, is_open=True)
    await guard(cluster, "Deny")
    await traced(cluster, is_open=False)
