"""What the cleanup of an attached run deletes, and what it leaves to the user."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.changes.ownership import (
    adoptions,
    foreign_loss,
    is_replaceable,
    may_cause_adoption,
)
from podwire.emulator.kube.changes.runs import LAST_APPLIED, Record
from podwire.emulator.kube.client.resource import Resource
from podwire.testing.attached.changes import Decisions
from podwire.testing.cleanup import Stored

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.cleanup import Changes


def new(kind: str, name: str, owner: Object | None = None, at: int = 5, **metadata: Any) -> Object:
    """Return an object whose UID is its name."""
    metadata |= {"name": name, "uid": name, "creationTimestamp": f"1970-01-01T00:00:0{at}Z"}
    if kind not in ("Namespace", "CustomResourceDefinition"):
        metadata["namespace"] = "lab"
    if owner is not None:
        uid = owner["metadata"]["uid"]
        reference = {"kind": owner["kind"], "name": uid, "uid": uid, "controller": True}
        metadata["ownerReferences"] = [reference]
    return {
        "apiVersion": "a.org/v1" if kind == "Site" else "v1",
        "kind": kind,
        "metadata": metadata,
    }


def written_by(obj: Object, manager: str, operation: str = "Update") -> Object:
    fields = [{"manager": manager, "operation": operation, "time": "later"}]
    return obj | {"metadata": obj["metadata"] | {"managedFields": fields}}


def compare(
    created: list[Object], objects: list[Object], *, is_late: bool = False
) -> tuple[Changes, dict[str, str]]:
    uids = [obj["metadata"]["uid"] for obj in created]
    records = [
        Record(0, "/api/v1/x", uid, uid).followed_by(None, obj)
        for uid, obj in zip(uids, created, strict=True)
    ]
    now = {
        obj["metadata"]["uid"]: Stored(Resource("", "v1", f"{obj['kind'].lower()}s", "", True), obj)
        for obj in objects
    }
    decisions = Decisions()
    return decisions.compare(records, uids if is_late else (), now), decisions.kept


WEB = new("Deployment", "web")
REPLICAS = new("ReplicaSet", "web-1", WEB, labels={"pod-template-hash": "1"})
REPLICA = new("Pod", "web-1-a", REPLICAS, generateName="web-1-")
LAB = new("Namespace", "lab")
SETTINGS = new("ConfigMap", "settings")


def test_what_controllers_have_created_goes_with_its_owner() -> None:
    labeled = written_by(REPLICA, "kubectl-label")
    found, _ = compare([WEB], [WEB, REPLICAS, labeled, SETTINGS])
    assert (sorted(found.added), found.orphaning) == (["web", "web-1", "web-1-a"], set())


@pytest.mark.parametrize(
    "dependent",
    [
        new("Pod", "older", REPLICAS, at=4, generateName="web-1-"),
        new("Pod", "adopted", REPLICAS, at=6),
        written_by(new("ConfigMap", "by-hand", REPLICAS), "kubectl-create"),
        new("ConfigMap", "not-controlled", ownerReferences=[{"uid": "web-1"}]),
    ],
)
def test_all_owners_above_a_users_object_release_it_from_the_top(dependent: Object) -> None:
    objects = [WEB, REPLICAS, REPLICA, dependent]
    found, _ = compare([WEB], objects)
    assert (found.added, found.orphaning) == (["web"], {"web", "web-1"})
    assert foreign_loss(WEB, objects, ["web"], orphans=False) is dependent
    assert foreign_loss(WEB, objects, ["web"], orphans=True) is None


def test_a_namespace_goes_last_with_what_the_cluster_has_put_into_it() -> None:
    automatic = [new("ServiceAccount", "default"), new("ConfigMap", "kube-root-ca.crt")]
    automatic.append(new("WorkloadEndpoint", "of-a-pod"))
    automatic.append(new("Secret", "a-token-b") | {"type": "kubernetes.io/service-account-token"})
    assert compare([LAB, SETTINGS], [LAB, SETTINGS, *automatic])[0].added == ["settings"]
    assert compare([LAB, SETTINGS], [LAB, *automatic])[0].added == ["lab"]


@pytest.mark.parametrize(
    ("container", "content"),
    [
        (LAB, SETTINGS),
        (LAB, new("Endpoints", "without-a-service")),
        (LAB, written_by(new("ServiceAccount", "default"), "kubectl-patch")),
        (
            new("CustomResourceDefinition", "sites.a.org")
            | {"spec": {"group": "a.org", "names": {"kind": "Site"}}},
            new("Site", "mine"),
        ),
    ],
)
def test_the_users_object_keeps_its_container(container: Object, content: Object) -> None:
    found, kept = compare([container, WEB], [container, WEB, content])
    assert (found.added, [*kept]) == (["web"], [container["metadata"]["uid"]])


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize(
    ("current", "stays"),
    [
        (written_by(SETTINGS, "kube-controller-manager"), "never"),
        (written_by(SETTINGS, "kubectl-label"), "late"),
        (written_by(SETTINGS, "kubectl", "Apply"), "always"),
        (written_by(SETTINGS, "helm"), "always"),
        (new("ConfigMap", "settings", annotations={LAST_APPLIED: "{}"}), "always"),
    ],
)
def test_which_writes_make_an_object_the_users(current: Object, stays: str, is_late: bool) -> None:
    found, _ = compare([SETTINGS], [current], is_late=is_late)
    assert (not found.added) == (stays == "always" or (stays == "late" and is_late))


def test_the_users_pod_keeps_a_claim_and_after_a_kill_its_settings_too() -> None:
    volumes = [
        {"persistentVolumeClaim": {"claimName": "data"}},
        {"configMap": {"name": "settings"}},
    ]
    pod = new("Pod", "mine") | {"spec": {"volumes": volumes}}
    created = [new("PersistentVolumeClaim", "data"), SETTINGS]
    assert compare(created, [*created, pod])[0].added == ["settings"]
    assert compare(created, [*created, pod], is_late=True)[0].added == []


def test_only_the_new_claims_of_a_stateful_set_go_with_it() -> None:
    templates = [{"metadata": {"name": "data"}}]
    db = new("StatefulSet", "db") | {"spec": {"volumeClaimTemplates": templates}}
    claims = [new("PersistentVolumeClaim", f"data-db-{at}", at=at) for at in (4, 5)]
    assert sorted(compare([db], [db, *claims])[0].added) == ["data-db-5", "db"]


@pytest.mark.parametrize(
    ("kind", "orphan", "is_adopted"),
    [
        ("ReplicaSet", new("Pod", "mine"), True),
        ("ReplicationController", new("Pod", "mine"), True),
        ("DaemonSet", new("Pod", "mine"), True),
        ("Job", new("Pod", "mine"), True),
        ("StatefulSet", new("Pod", "db-0"), True),
        ("StatefulSet", new("Pod", "mine"), False),
        ("Deployment", new("ReplicaSet", "mine"), True),
        ("Deployment", new("Pod", "mine"), False),
        ("ReplicaSet", REPLICA, False),
        ("Service", new("Pod", "mine"), False),
    ],
)
def test_which_writes_cause_an_adoption(kind: str, orphan: Object, is_adopted: bool) -> None:
    labels = {"app": "db"}
    selector = labels if kind in ("ReplicationController", "Service") else {"matchLabels": labels}
    workload = new(kind, "db") | {"spec": {"selector": selector}}
    labeled = orphan | {"metadata": orphan["metadata"] | {"labels": labels}}
    for old, written, other in ((None, workload, labeled), (orphan, labeled, workload)):
        found = [*adoptions(old, written, [other])] if may_cause_adoption(old, written) else []
        assert found == ([(workload, labeled)] if is_adopted else [])
    assert not [*adoptions(None, workload, [orphan]), *adoptions(workload, workload, [labeled])]


def test_an_adopted_pod_is_not_replaceable() -> None:
    assert is_replaceable(REPLICA)
    assert not is_replaceable(new("Pod", "adopted", REPLICAS))
