"""``trace`` and ``diagnose`` name the policy, and the condition that a packet did not meet."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.builders import service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire import Cluster

Object = dict[str, Any]
DNS = {"ports": [{"port": 53, "protocol": "UDP"}, {"port": 53}]}


def labels(**pairs: str) -> Object:
    return {"matchLabels": pairs}


def app(name: str) -> Object:
    return {"podSelector": labels(app=name)}


def policy(name: str, selected: str, direction: str, *rules: Object) -> Object:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name},
        "spec": {**app(selected), "policyTypes": [direction.capitalize()], direction: list(rules)},
    }


def ingress(*peers: Object, **rule: Any) -> Object:
    return policy("guard", "web", "ingress", {"from": list(peers), **rule})


def calico(kind: str, name: str, **spec: Any) -> Object:
    return {
        "apiVersion": "crd.projectcalico.org/v1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": {"selector": "app == 'web'", **spec},
    }


@contextlib.asynccontextmanager
async def applied(cluster: Cluster, *policies: Object) -> AsyncIterator[None]:
    for each in policies:
        await cluster.apply(each)
    await asyncio.sleep(2)
    yield
    for each in policies:
        resource = f"{each['kind'].lower()}.{each['apiVersion'].partition('/')[0]}"
        await sh(cluster, "node-0", f"kubectl delete {resource} {each['metadata']['name']}")
    await asyncio.sleep(2)


async def expect(
    cluster: Cluster,
    policies: list[Object],
    *facts: str,
    source: str = "client",
    target: str = "web:80",
    delivered: bool = False,
) -> None:
    async with applied(cluster, *policies):
        trace = await cluster.trace(source, target)
        said = f"{trace.cause}. {trace.remedy}"
        assert trace.delivered == delivered, said
        assert [each for each in facts if each not in said] == [], said
        assert facts or not trace.cause


async def expect_common_mistakes(cluster: Cluster) -> None:
    await expect(cluster, [policy("deny-all", "web", "ingress")], "deny-all isolates w1", "client")
    await expect(cluster, [policy("no-egress", "client", "egress")], "no-egress isolates client")
    await expect(cluster, [ingress(app("front"))], "guard", "app=front", "client has app=client")
    facts = ("typo selects no pod", "app=wbe", "w1 has app=web")
    await expect(cluster, [policy("typo", "wbe", "ingress")], *facts, delivered=True)


@pytest.mark.podwire(time="virtual", network="calico")
async def test_isolating_and_mismatched_policies_with_calico(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    ports = [{"port": 8080, "targetPort": 80, "nodePort": 30080}]
    await cluster.apply(service("alt", "web", type="NodePort", ports=ports))
    await expect_common_mistakes(cluster)

    caller = (await cluster.get("node/node-0"))["status"]["addresses"][0]["address"]
    by_address = ingress({"ipBlock": {"cidr": f"{caller}/32"}})
    facts = (
        "node-2 replaced the source",
        "kube-proxy",
        "externalTrafficPolicy Local",
        "service/alt",
    )
    await expect(cluster, [by_address], *facts, source="node-0", target="node-2:30080")

    rules = [{"action": "Deny", "protocol": "UDP"}, {"action": "Log"}, {"action": "Deny"}]
    lockdown = calico("GlobalNetworkPolicy", "lockdown", order=10, ingress=rules)
    facts = ("lockdown (order 10) denies", "rule 3", "before NetworkPolicy guard")
    await expect(cluster, [lockdown, ingress()], *facts)
    rule = {"action": "Allow", "source": {"selector": "role == 'api'"}}
    own = calico("NetworkPolicy", "api-only", ingress=[rule])
    await expect(cluster, [own], "Calico NetworkPolicy api-only", "role == 'api'", "app=client")


@pytest.mark.podwire(file=Path(__file__).with_name("flannel-policies.yaml"), time="virtual")
async def test_only_ineffective_policies_are_findings(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await expect_common_mistakes(cluster)
    async with applied(cluster, ingress(app("front"))):
        assert await cluster.diagnose() == []
    async with applied(cluster, policy("for-db", "db", "ingress", {"from": [app("web")]})):
        assert not (await cluster.trace("client", "web:80")).cause
        (note,) = await cluster.diagnose(notes=True)
        assert (note.kind, note.is_note) == ("policy-selects-no-pod", True)
        await sh(cluster, "node-0", "kubectl create deployment db --image=redis --replicas=0")
        assert await cluster.diagnose(notes=True) == []
    async with applied(cluster, policy("typo", "wbe", "ingress")):
        assert [each.kind for each in await cluster.diagnose()] == ["policy-selects-no-pod"]


@pytest.mark.podwire({"network": {"networkPolicies": False}}, time="virtual", nodes=2)
async def test_a_pod_network_that_does_not_enforce_policies(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    facts = ("guard would drop TCP port 80", "flannel does not enforce", "Calico")
    await expect(cluster, [ingress(app("front"))], *facts, delivered=True)
    await expect(cluster, [ingress(app("client"))], delivered=True)
    async with applied(cluster, ingress(app("client"))):
        assert [each.kind for each in await cluster.diagnose()] == ["policy-unenforced"]
