"""What ``podwire_shared`` undoes after a test."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.errors import ApiError
from podwire.testing.shared_cleanup import Snapshot

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.e2e

EXISTING = """
{apiVersion: v1, kind: Namespace, metadata: {name: old}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: inner, namespace: old}, data: {a: b}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: replaced}, data: {a: b}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: adopted}, data: {a: b}}
"""
DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: sites.example.org, finalizers: [example.org/operator]}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: sites, kind: Site}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""
CHANGES = """
apiVersion: v1
kind: Namespace
metadata: {name: new, finalizers: [example.org/operator]}
spec: {finalizers: [example.org/operator]}
---
apiVersion: example.org/v1
kind: Site
metadata: {name: a, namespace: new, finalizers: [example.org/operator]}
---
{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: leader}}
---
apiVersion: v1
kind: Pod
metadata: {name: held, namespace: kube-system, finalizers: [example.org/operator]}
spec: {containers: [{name: a, image: nginx}]}
---
{apiVersion: crd.projectcalico.org/v1, kind: GlobalNetworkSet, metadata: {name: mine}, spec: {}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {mine: "yes"}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: replaced}, data: {c: d}, immutable: true}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns, namespace: kube-system}
data: {Corefile: ".:53 {\\n}\\n"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: coredns, namespace: kube-system}
spec: {replicas: 0, template: {metadata: {annotations: {restarted: now}}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: gone, finalizers: [example.org/operator]}
webhooks:
- name: gone.example.org
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: default, name: gone}}
  rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*"]}]
"""
RESTORED = (
    ("namespace/default", ""),
    ("configmap/inner", "old"),
    ("configmap/replaced", "default"),
    ("configmap/adopted", "default"),
    ("configmap/coredns", "kube-system"),
    ("deployment/coredns", "kube-system"),
    ("service/kube-dns", "kube-system"),
)
REMOVED = (
    ("namespace/new", ""),
    ("crd/sites.example.org", ""),
    ("apiservice/v1.example.org", ""),
    ("lease/leader", "default"),
    ("pod/held", "kube-system"),
    ("globalnetworkset/mine", ""),
    ("validatingwebhookconfiguration/gone", ""),
)


async def contents(cluster: Cluster) -> list[Any]:
    found = [await cluster.get(name, namespace=namespace) for name, namespace in RESTORED]
    return [
        (each["metadata"].get("labels"), each.get("spec"), each.get("data"), each.get("immutable"))
        for each in found
    ]


@pytest.mark.podwire(nodes=1, network="calico", timings={"evictAfter": "77s"})
async def test_all_changes_are_undone(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    snapshot = await Snapshot.take(cluster)
    await cluster.apply(EXISTING)
    await snapshot.update(cluster.name)
    before = await contents(cluster)
    journal = [(change.time, change.summary) for change in await cluster.changes()]
    kept = (await cluster.get("configmap/adopted"))["metadata"]["uid"]

    (definition,) = await cluster.apply(DEFINITION)
    await cluster.wait("crd/sites.example.org")
    owner = {key: definition[key] for key in ("apiVersion", "kind")}
    owner |= {key: definition["metadata"][key] for key in ("name", "uid")}
    metadata = {"name": "adopted", "ownerReferences": [owner]}
    await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    for name in ("namespace/old", "configmap/replaced"):
        await cluster.delete(name)
    await cluster.delete("service/kube-dns", namespace="kube-system")
    await cluster.exec("node-0", "kubectl", "annotate", "node", "node-0", "mine=yes")
    annotations = (await cluster.get("node/node-0"))["metadata"]["annotations"]
    assert annotations.pop("mine") == "yes"
    await cluster.apply(CHANGES)
    tolerations = (await cluster.get("pod/held", namespace="kube-system"))["spec"]["tolerations"]
    assert {each["tolerationSeconds"] for each in tolerations} == {77}
    await cluster.wait("apiservice/v1.example.org", "create")
    await snapshot.restore(cluster.name)

    assert await contents(cluster) == before
    assert len(journal) == EXISTING.count("kind:")
    assert [(change.time, change.summary) for change in await cluster.changes()] == journal
    assert (await cluster.get("node/node-0"))["metadata"]["annotations"] == annotations
    assert (await cluster.get("configmap/adopted"))["metadata"]["uid"] == kept
    await cluster.wait("deployment/coredns", namespace="kube-system")
    for name, namespace in REMOVED:
        with pytest.raises(ApiError, match="not found"):
            await cluster.get(name, namespace=namespace)


@pytest.mark.podwire(nodes=1, ip_family="dual")
async def test_added_and_removed_nodes_are_undone(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    snapshot = await Snapshot.take(cluster)
    await snapshot.update(cluster.name)
    before = (await cluster.get("node/node-0"))["status"]["addresses"]

    assert await cluster.add_node("extra", ip="172.17.4.77") == "extra"
    assert "172.17.4.77" in (await cluster.exec("extra", "ip", "address")).stdout
    async with cluster.poweroff("node-0"):
        await cluster.remove_node("node-0")
    assert cluster.nodes == ("extra",)
    assert await snapshot.restore(cluster.name)

    assert [node.name for node in (await cluster.topology()).of_kind("node")] == ["node-0"]
    assert cluster.nodes == ("node-0",)
    assert (await cluster.get("node/node-0"))["status"]["addresses"] == before
    pods = await cluster.exec("node-0", "kubectl", "get", "pods,nodes", "-A", "-o", "wide")
    assert "node-0" in pods.stdout
    assert "extra" not in pods.stdout
