"""What the kinds' strategies keep, add and reject, mainly in a write to a status."""

from __future__ import annotations

import base64
import random
from typing import Any

import pytest

from podwire.emulator.kube.apimachinery import lifecycle
from podwire.emulator.kube.apimachinery.fieldselector import selectable_fields
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import Object, copy_json
from podwire.emulator.kube.apimachinery.status import StatusError
from tests.support.builders import pod

KINDS = {kind.group_resource: kind for kind in load_kinds()}
CSR = "certificatesigningrequests.certificates.k8s.io"
BUDGETS = "poddisruptionbudgets.policy"
NOW, EARLIER = "1970-01-01T00:01:00Z", "1970-01-01T00:00:00Z"
CONDITION = {"type": "A", "status": "True", "reason": "R", "lastTransitionTime": EARLIER}
APPROVED = {
    "type": "Approved",
    "status": "True",
    "lastUpdateTime": EARLIER,
    "lastTransitionTime": EARLIER,
}
CERTIFICATE = base64.b64encode(b"-----BEGIN CERTIFICATE-----\n").decode()


def written(
    plural: str, status: Object | None, had: Object | None = None, part: str = "status", **more: Any
) -> Object:
    """Return the object after a write; ``more`` replaces members of the stored one."""
    metadata = {"name": "a", "namespace": "b"} if KINDS[plural].namespaced else {"name": "a"}
    spec = {"type": "LoadBalancer"} if plural == "services" else {}
    old = {"metadata": metadata, "spec": spec, "status": had or {}, **more}
    new = {"metadata": {**old["metadata"], "labels": {"new": "1"}}, "status": status}
    before = copy_json(old)
    out = lifecycle.prepare_update(KINDS[plural], new, old, subresource=part, now=60)
    assert old == before
    return out


def refused(*args: Any, **more: Any) -> list[str]:
    with pytest.raises(StatusError) as caught:
        written(*args, **more)
    assert caught.value.code == 422
    return sorted({cause["field"] for cause in (caught.value.details or {})["causes"]})


def balancer(*points: Object) -> Object:
    return {"loadBalancer": {"ingress": list(points)}}


def ips(*addresses: str) -> list[Object]:
    return [{"ip": each} for each in addresses]


@pytest.mark.parametrize(
    ("plural", "status", "stored"),
    [
        ("deployments.apps", None, {}),
        ("statefulsets.apps", {"replicas": 2}, {"replicas": 2, "availableReplicas": 0}),
        ("replicasets.apps", None, {"replicas": 0}),
        ("namespaces", {}, {"phase": "Active"}),
        ("persistentvolumeclaims", {}, {"phase": "Pending"}),
        ("services", {}, {"loadBalancer": {}}),
        ("services", balancer({"ip": "1.2.3.4"}), balancer({"ip": "1.2.3.4", "ipMode": "VIP"})),
        ("pods", {"podIP": "1.2.3.4"}, {"podIP": "1.2.3.4", "podIPs": ips("1.2.3.4")}),
        (
            "pods",
            {"podIPs": ips("::1", "1.2.3.4")},
            {"podIP": "::1", "podIPs": ips("::1", "1.2.3.4")},
        ),
        ("pods", {"podIP": "::1", "podIPs": ips("::2")}, {"podIP": "::1", "podIPs": ips("::1")}),
    ],
)
def test_a_status_is_completed(plural: str, status: Object | None, stored: Object) -> None:
    assert written(plural, status)["status"] == stored


@pytest.mark.parametrize(
    ("plural", "status", "field"),
    [
        ("deployments.apps", {"unavailableReplicas": -1}, "unavailableReplicas"),
        ("deployments.apps", {"replicas": 1, "readyReplicas": 2}, "readyReplicas"),
        ("replicasets.apps", {"replicas": 1, "availableReplicas": 1}, "availableReplicas"),
        ("replicationcontrollers", {"fullyLabeledReplicas": 1}, "fullyLabeledReplicas"),
        ("statefulsets.apps", {"currentReplicas": 1}, "currentReplicas"),
        ("daemonsets.apps", {"numberReady": -1}, "numberReady"),
        ("jobs.batch", {"active": 1, "ready": 2}, "ready"),
        ("horizontalpodautoscalers.autoscaling", {"desiredReplicas": -1}, "desiredReplicas"),
        (BUDGETS, {"disruptionsAllowed": -1}, "disruptionsAllowed"),
        (BUDGETS, {"conditions": [CONDITION, CONDITION]}, "conditions[1].type"),
        (BUDGETS, {"conditions": [CONDITION | {"status": "Yes"}]}, "conditions[0].status"),
        (BUDGETS, {"conditions": [CONDITION | {"reason": "a b"}]}, "conditions[0].reason"),
        ("flowschemas.flowcontrol.apiserver.k8s.io", {"conditions": [{}]}, "conditions[0].type"),
        ("resourcequotas", {"used": {"pods": "-1"}}, "used[pods]"),
        ("namespaces", {"phase": "Terminating"}, "Phase"),
        ("nodes", {"allocatable": {"cpu": "-1"}}, "allocatable.cpu"),
        ("nodes", {"addresses": [{"type": "Hostname", "address": "a"}] * 2}, "addresses[1]"),
        ("services", balancer({"ip": "x"}), "loadBalancer.ingress[0].ip"),
        ("services", balancer({"ipMode": "VIP"}), "loadBalancer.ingress[0].ipMode"),
        (
            "ingresses.networking.k8s.io",
            balancer({"hostname": "1.2.3.4"}),
            "loadBalancer.ingress[0].hostname",
        ),
        ("pods", {"conditions": [{"type": "a b"}]}, "conditions[0].Type"),
        ("pods", {"podIP": "x"}, "podIPs[0]"),
        ("pods", {"podIPs": ips("1.2.3.4", "1.2.3.5")}, "podIPs"),
        ("pods", {"hostIP": "1.2.3.4", "hostIPs": ips("1.2.3.5")}, "hostIPs[0].ip"),
        (CSR, {"conditions": [APPROVED]}, "conditions"),
        (CSR, {"conditions": [{"type": "Failed", "status": "False"}]}, "conditions[0].status"),
        (CSR, {"certificate": "eA=="}, "certificate"),
    ],
)
def test_an_invalid_status_is_rejected(plural: str, status: Object, field: str) -> None:
    assert refused(plural, status) == [f"status.{field}"]


def test_an_error_of_the_stored_status_does_not_block_a_write() -> None:
    had = {"readyReplicas": 2}
    status = had | {"observedGeneration": 3}
    assert written("deployments.apps", status, had)["status"] == status


def test_a_pod_keeps_its_qos_class() -> None:
    had = {"qosClass": "Burstable", "phase": "Pending"}
    assert written("pods", None, had)["status"] == {"qosClass": "Burstable"}
    assert refused("pods", {"qosClass": "Guaranteed"}, had) == ["status.qosClass"]


def test_only_a_load_balancer_has_ingress_points() -> None:
    fields = refused("services", balancer({"ip": "1.2.3.4"}), spec={"type": "NodePort"})
    assert fields == ["status.loadBalancer.ingress"]


def test_a_nodes_capacity_is_allocatable_by_default() -> None:
    assert written("nodes", {"capacity": {"cpu": "2"}})["status"]["allocatable"] == {"cpu": "2"}


def test_a_nodes_single_subnet_is_listed_and_validated() -> None:
    old = {"metadata": {"name": "a"}, "spec": {}}
    out = lifecycle.prepare_update(KINDS["nodes"], old | {"spec": {"podCIDR": "10.0.0.0/24"}}, old)
    assert out["spec"] == {"podCIDR": "10.0.0.0/24", "podCIDRs": ["10.0.0.0/24"]}
    with pytest.raises(StatusError, match=r"spec.podCIDRs\[0\]"):
        lifecycle.prepare_update(KINDS["nodes"], old | {"spec": {"podCIDR": "junk"}}, old)


def test_a_finalized_namespace_has_an_empty_spec() -> None:
    out = written("namespaces", None, part="finalize", spec={"finalizers": ["kubernetes"]})
    assert out["spec"] == {}


def test_an_approval_writes_metadata_and_conditions_with_their_times() -> None:
    condition = {"type": "Approved", "status": "True"}
    out = written(CSR, {"conditions": [condition], "certificate": CERTIFICATE}, part="approval")
    assert out["metadata"]["labels"] == {"new": "1"}
    times = {"lastUpdateTime": NOW, "lastTransitionTime": NOW}
    assert out["status"] == {"conditions": [condition | times]}
    again = written(CSR, {"conditions": [condition]}, {"conditions": [APPROVED]}, "approval")
    assert again["status"] == {"conditions": [APPROVED | {"lastUpdateTime": NOW}]}


@pytest.mark.parametrize("part", ["approval", "status"])
def test_a_decision_is_final(part: str) -> None:
    had = {"conditions": [APPROVED]}
    assert refused(CSR, {}, had, part) == ["status.conditions"]
    both = {"conditions": [APPROVED, APPROVED | {"type": "Denied"}]}
    assert refused(CSR, both, had, part) == ["status.conditions"]


def test_a_signer_sets_the_certificate_once_and_leaves_the_decision() -> None:
    status = {"conditions": [APPROVED | {"reason": "Other"}], "certificate": CERTIFICATE}
    signed = written(CSR, status, {"conditions": [APPROVED]})["status"]
    assert signed == {"conditions": [APPROVED], "certificate": CERTIFICATE}
    assert refused(CSR, {"conditions": [APPROVED]}, signed) == ["status.certificate"]


@pytest.mark.parametrize(
    ("plural", "known", "unknown"),
    [
        (CSR, "spec.signerName", "metadata.namespace"),
        ("persistentvolumes", "metadata.namespace", "status.phase"),
        ("nodes", "spec.unschedulable", "metadata.namespace"),
        ("pods", "spec.host", "spec.type"),
        ("replicasets.apps", "metadata.namespace", "status.replicas"),
        ("events", "involvedObject.name", "regarding.name"),
        ("events.events.k8s.io", "regarding.name", "involvedObject.name"),
    ],
)
def test_the_selectable_fields_of_a_kind(plural: str, known: str, unknown: str) -> None:
    assert selectable_fields(KINDS[plural], {}).keys() & {known, unknown} == {known}


def test_only_some_kinds_accept_a_finalizer_without_a_domain() -> None:
    old = {"metadata": {"name": "a", "namespace": "b"}}
    new = {"metadata": old["metadata"] | {"finalizers": ["plain"]}}
    lease = lifecycle.prepare_update(KINDS["leases.coordination.k8s.io"], new, old)
    assert (lease["metadata"]["finalizers"], lease["spec"]) == (["plain"], {})
    with pytest.raises(StatusError, match=r"metadata.finalizers\[0\]"):
        lifecycle.prepare_update(KINDS["configmaps"], new, old)


@pytest.mark.parametrize(
    ("change", "field"),
    [({"uid": ""}, ".uid"), ({"apiVersion": "a/b/c"}, ".apiVersion"), ({"kind": "Event"}, "")],
)
def test_an_invalid_owner_is_reported_without_its_index(change: Object, field: str) -> None:
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "u"} | change
    old = {"metadata": {"name": "a", "namespace": "b"}}
    new = {"metadata": old["metadata"] | {"ownerReferences": [owner]}}
    with pytest.raises(StatusError, match=f"metadata.ownerReferences{field}: Invalid"):
        lifecycle.prepare_update(KINDS["configmaps"], new, old)


def test_a_namespaces_new_finalizer_needs_a_domain() -> None:
    old = {"metadata": {"name": "a"}, "spec": {"finalizers": ["stored"]}, "status": {}}
    new = old | {"spec": {"finalizers": ["stored", "plain"]}}
    with pytest.raises(StatusError, match=r"invalid: spec.finalizers\[1\]"):
        lifecycle.prepare_update(KINDS["namespaces"], new, old, subresource="finalize")


def test_a_status_write_cannot_start_a_deletion() -> None:
    old = {"metadata": {"name": "a"}, "status": {}}
    new = {"metadata": {"name": "a", "deletionTimestamp": NOW}}
    with pytest.raises(StatusError, match=r"metadata\.deletionTimestamp: .* immutable"):
        lifecycle.prepare_update(KINDS["nodes"], new, old, subresource="status")


def test_the_author_of_a_pod_does_not_own_what_admission_adds() -> None:
    obj, owned = pod(), set[str]()
    lifecycle.prepare_create(
        KINDS["pods"],
        obj,
        namespace="default",
        now=0,
        rng=random.Random(1),
        track=lambda: owned.update(obj["spec"]),
    )
    added = {"tolerations", "preemptionPolicy", "serviceAccount", "serviceAccountName"}
    assert obj["spec"].keys() - owned == added
