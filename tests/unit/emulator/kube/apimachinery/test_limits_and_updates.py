"""Size limits, pod-level resources, and what updates may change.

tests/generated/differential/scenarios/api.yaml sends the same inputs to the real kube-apiserver.
"""

from __future__ import annotations

import base64
import random
from typing import Any

import pytest

from podwire.emulator.base.eras import KUBEADM_2018
from podwire.emulator.kube.apimachinery.deletion import plan_delete
from podwire.emulator.kube.apimachinery.kinds.releases import kinds_of
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.lifecycle import (
    InvalidObjectError,
    prepare_create,
    prepare_update,
)
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.policy import quota
from podwire.emulator.kube.apimachinery.status import StatusError
from tests.generated.differential import kinds
from tests.generated.differential.scenarios import changed, manifest

Object = dict[str, Any]
KINDS = {kind.kind.lower(): kind for kind in load_kinds()}
MIB = 1024 * 1024
TERMS = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms"
ZONE, DISK = ({"key": key, "operator": "Exists"} for key in ("zone", "disk"))
SPREAD = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}


def create(kind: str, changes: Object) -> Object:
    obj = changed(manifest(kinds.KINDS[kind], "a", "shop"), kinds.KINDS[kind], changes)
    prepare_create(KINDS[kind], obj, namespace="shop", now=0, rng=random.Random(1))
    return obj


def update(old: Object, changes: Object) -> Object:
    kind = old["kind"].lower()
    return prepare_update(KINDS[kind], changed(old, kinds.KINDS[kind], changes), old)


def rejected(write: Any, *args: Any) -> list[str]:
    """Return the fields for which a write is rejected."""
    try:
        write(*args)
    except InvalidObjectError as error:
        return [each.field for each in error.found]
    return []


def encoded(size: int) -> str:
    return base64.encodebytes(b"x" * size).decode()


@pytest.mark.parametrize("excess", [0, 1])
def test_size_limits_count_decoded_bytes(excess: int) -> None:
    size = MIB + excess
    for kind, changes in [
        ("configmap", {"data.a": "x" * size}),
        ("configmap", {"data.a": "é" * 1000, "binaryData.b": encoded(size - 2000)}),
        ("secret", {"stringData.a": "x" * size}),
        ("secret", {"data": {"a": encoded(size - 2), "b": encoded(2)}}),
        ("secret", {"metadata.annotations.ab": "é" * (MIB // 8 - 1) + "x" * excess}),
    ]:
        assert len(rejected(create, kind, changes)) == excess


@pytest.mark.parametrize(
    ("kind", "changes", "fields"),
    [
        ("configmap", {"data.a": "x", "binaryData.a": "eA=="}, ["data[a]"]),
        ("statefulset", {"metadata.name": "a.b"}, ["metadata.name"]),
        ("statefulset", {"spec.serviceName": "A"}, ["spec.serviceName"]),
        (
            "statefulset",
            {"spec.volumeClaimTemplates": [{"metadata": {"name": "v"}}]},
            [
                "spec.volumeClaimTemplates[0].spec.accessModes",
                "spec.volumeClaimTemplates[0].spec.resources[storage]",
            ],
        ),
        ("job", {"spec.managedBy": "queue"}, ["spec.managedBy"]),
        ("job", {"spec.managedBy": "example.com/queue"}, []),
        ("pod", {"pod.resources.limits": {"pods": "1"}}, ["spec.resources.limits[pods]"]),
        ("pod", {"pod.resources.limits": {"memory": "1Gi", "hugepages-2Mi": "2Mi"}}, []),
        ("pod", {"pod.resources": {}, "pod.os.name": "windows"}, ["spec.resources"]),
        ("pod", {"pod.resources.requests.cpu": "1", "container.resources.requests.cpu": "1"}, []),
        (
            "pod",
            {"pod.resources.requests.cpu": "1", "container.resources.requests.cpu": "2"},
            ["spec.resources.requests[cpu]"],
        ),
        ("pod", {"pod.resources.limits.cpu": "1", "container.resources.limits.cpu": "1"}, []),
        (
            "deployment",
            {"pod.resources.limits.cpu": "1", "container.resources.limits.cpu": "2"},
            ["spec.template.spec.resources.containers[0][cpu].limits"],
        ),
        ("pod", {"pod.topologySpreadConstraints": [SPREAD | {"minDomains": 1}]}, []),
        (
            "pod",
            {
                "pod.topologySpreadConstraints": [
                    SPREAD | {"minDomains": 0, "matchLabelKeys": ["a"]}
                ]
            },
            [
                "spec.topologySpreadConstraints[0].minDomains",
                "spec.topologySpreadConstraints[0].matchLabelKeys",
            ],
        ),
    ],
)
def test_validation_of_new_objects(kind: str, changes: Object, fields: list[str]) -> None:
    assert rejected(create, kind, changes) == fields


def test_a_job_without_labels_has_those_of_its_pods() -> None:
    job = create("job", {})
    labels = job["spec"]["template"]["metadata"]["labels"]
    assert job["metadata"]["labels"] == labels
    assert {"app", "job-name"} <= labels.keys()
    assert update(job, {"metadata.labels": None})["metadata"]["labels"] == labels
    assert create("job", {"metadata.labels.own": "x"})["metadata"]["labels"] == {"own": "x"}


@pytest.mark.parametrize(
    ("kind", "options", "is_orphaning"),
    [
        ("job", {}, True),
        ("replicationcontroller", {}, True),
        ("replicaset", {}, False),
        ("job", {"propagationPolicy": "Background"}, False),
        ("job", {"orphanDependents": False}, False),
    ],
)
def test_the_default_of_a_deletion(kind: str, options: Object, is_orphaning: bool) -> None:
    plan = plan_delete(
        KINDS[kind], create(kind, {}), DeleteOptions.from_object(options or {}), now=0
    )
    finalizers = [] if plan.remove else plan.obj["metadata"]["finalizers"]
    assert finalizers == (["orphan"] if is_orphaning else [])


def test_only_a_deployment_counts_annotations_in_its_generation() -> None:
    for kind, generation in (("deployment", 2), ("statefulset", 1)):
        annotated = update(create(kind, {}), {"metadata.annotations.a": "b"})
        assert annotated["metadata"]["generation"] == generation


def test_a_daemon_set_counts_its_templates() -> None:
    obj, counts = create("daemonset", {}), []
    for changes in (
        {"container.image": "b"},
        {"metadata.annotations": None},
        {"container.image": "c"},
    ):
        obj = update(obj, changes)
        counts += obj["metadata"]["annotations"].values()
    assert counts == ["2", "2", "3"]


def test_host_ports_of_the_host_network_are_set_in_pods_and_not_in_templates() -> None:
    pod = create("pod", {"pod.hostNetwork": True})["spec"]
    template = create("daemonset", {"pod.hostNetwork": True})["spec"]["template"]["spec"]
    assert pod["containers"][0]["ports"][0]["hostPort"] == 80
    assert "hostPort" not in template["containers"][0]["ports"][0]


def test_pod_level_requests_default_to_those_of_containers_and_then_to_limits() -> None:
    limits = {"cpu": "1", "memory": "1Gi"}
    pod = create("pod", {"pod.resources.limits": limits, "container.resources.requests.cpu": "5m"})
    assert pod["spec"]["resources"]["requests"] == {"cpu": "5m", "memory": "1Gi"}
    assert quota.usage("pods", pod, 0)["limits.cpu"] == "1"


@pytest.mark.parametrize(
    ("changes", "qos_class"),
    [
        ({"pod.resources.limits": {"cpu": "1", "memory": "1Gi"}}, "Guaranteed"),
        ({"pod.resources.limits": {"cpu": "1"}}, "Burstable"),
        ({"pod.resources": {}, "container.resources.limits.cpu": "1"}, "BestEffort"),
        ({"container.resources.limits": {"cpu": "0", "memory": "0"}}, "BestEffort"),
        ({"container.resources.requests.cpu": "1"}, "Burstable"),
    ],
)
def test_qos_class(changes: Object, qos_class: str) -> None:
    assert create("pod", changes)["status"]["qosClass"] == qos_class


def test_a_stored_pod_without_pod_level_requests_can_be_updated() -> None:
    pod = create("pod", {"pod.resources.limits.cpu": "1"})
    del pod["spec"]["resources"]["requests"]
    assert rejected(update, pod, {"metadata.labels.a": "b"}) == []


def test_label_keys_become_part_of_the_selector() -> None:
    constraint = SPREAD | {"labelSelector": {}, "matchLabelKeys": ["absent", "app"]}
    pod = create("pod", {"pod.topologySpreadConstraints": [constraint]})
    assert pod["spec"]["topologySpreadConstraints"][0]["labelSelector"] == {
        "matchExpressions": [{"key": "app", "operator": "In", "values": ["a"]}]
    }


@pytest.mark.parametrize(
    ("changes", "fields"),
    [
        ({"pod.schedulingGates": None}, []),
        ({"pod.schedulingGates": [{"name": "b"}]}, ["spec.schedulingGates[0].name"]),
        ({"pod.nodeSelector.c": "d"}, []),
        ({"pod.nodeSelector.a": "c"}, ["spec.nodeSelector"]),
        ({f"pod.{TERMS}": [{"matchExpressions": [ZONE, DISK]}]}, []),
        ({f"pod.{TERMS}": [{"matchExpressions": [DISK]}]}, [f"spec.{TERMS}[0]"]),
        ({"pod.affinity": None}, [f"spec.{TERMS}"]),
        ({"pod.activeDeadlineSeconds": 9}, []),
        ({"pod.activeDeadlineSeconds": 11}, ["spec.activeDeadlineSeconds"]),
        ({"pod.activeDeadlineSeconds": None}, ["spec.activeDeadlineSeconds"]),
        ({"pod.tolerations.0.tolerationSeconds": 5}, []),
        ({"pod.tolerations": None}, ["spec.tolerations"]),
        ({"pod.hostname": "b"}, ["spec"]),
    ],
)
def test_updates_of_a_gated_pod(changes: Object, fields: list[str]) -> None:
    gated = {
        "pod.schedulingGates": [{"name": "a"}],
        "pod.activeDeadlineSeconds": 10,
        "pod.tolerations": [{"key": "a", "effect": "NoExecute"}],
        "pod.nodeSelector.a": "b",
        f"pod.{TERMS}": [{"matchExpressions": [ZONE]}],
    }
    pod = create("pod", gated)
    assert pod["status"]["conditions"][0]["reason"] == "SchedulingGated"
    assert rejected(update, pod, changes) == fields


def test_the_placement_of_a_pod_without_gates_is_immutable() -> None:
    assert rejected(update, create("pod", {}), {"pod.nodeSelector.a": "b"}) == ["spec"]


def test_only_a_bound_claim_of_an_expandable_class_can_grow() -> None:
    size = "spec.resources.requests.storage"
    claim = create("persistentvolumeclaim", {"spec.volumeName": "disk"})
    assert rejected(update, claim, {size: "2Gi"}) == ["spec"]
    claim["status"] = {"phase": "Bound", "capacity": {"storage": "1Gi"}}
    assert rejected(update, claim, {size: "1Mi"}) == [size]
    larger = update(claim, {size: "3Gi"})
    assert rejected(update, larger, {size: "2Gi"}) == []
    assert rejected(update, larger, {size: "1Gi"}) == [size]

    admit = KINDS["persistentvolumeclaim"].strategy.admit_update
    admit(claim, claim, lambda *_: None)
    admit(larger, claim, lambda *_: {"allowVolumeExpansion": True})
    with pytest.raises(StatusError, match="only dynamically provisioned pvc can be resized"):
        admit(larger, claim, lambda *_: {"allowVolumeExpansion": False})


def test_endpoints_are_not_deprecated_in_old_eras() -> None:
    assert "deprecated in v1.33+" in KINDS["endpoints"].deprecation
    old_kinds = kinds_of(KUBEADM_2018.api_server.beta_versions, load_kinds())
    assert [kind.kind for kind in old_kinds if kind.deprecation] == []
