"""Which of an attached run's objects and edits have become the user's work."""

from __future__ import annotations

import json
from typing import Any

import pytest

from podwire.testing.attached.keeping import (
    CLAIM,
    Candidate,
    doubts_about,
    is_changed_only_by_pods,
    reasons_to_keep,
    work_of_children,
)
from podwire.testing.attached.writers import (
    LAST_APPLIED,
    with_applied_values,
    with_write,
    writes_between,
)

Object = dict[str, Any]
MANIFEST = {"f:metadata": {"f:annotations": {f"f:{LAST_APPLIED}": {}}}}


def made(kind: str, name: str, by: str = "podwire", owner: str = "", **spec: object) -> Object:
    metadata = {
        "name": name,
        "namespace": "lab",
        "uid": name,
        "creationTimestamp": "2026-01-01T00:00:00Z",
        "managedFields": [{"manager": by, "operation": "Apply"}],
        "ownerReferences": [{"uid": owner}] if owner else [],
    }
    return {"kind": kind, "metadata": metadata, "spec": spec}


def of_run(obj: Object, *, is_late: bool = True) -> Candidate:
    return Candidate(obj, writes_between({}, obj), is_late)


@pytest.mark.parametrize(
    ("record", "stays_on_detaching", "stays_later"),
    [
        ({"manager": "kubectl-client-side-apply", "fieldsV1": MANIFEST}, True, True),
        ({"manager": "kubectl", "operation": "Apply"}, True, True),
        ({"manager": "kubectl", "subresource": "scale"}, True, True),
        ({"manager": "kubectl-patch"}, True, True),
        ({"manager": "kubectl-debug", "subresource": "ephemeralcontainers"}, False, True),
        ({"manager": "operator"}, False, True),
        ({"manager": "podwire", "operation": "Apply", "time": "later"}, False, True),
        ({"manager": "operator", "subresource": "status"}, False, False),
        ({"manager": "kube-controller-manager"}, False, False),
    ],
)
def test_a_write_keeps_an_object_depending_on_its_author(
    record: Object, stays_on_detaching: bool, stays_later: bool
) -> None:
    for is_late, stays in ((False, stays_on_detaching), (True, stays_later)):
        candidate = of_run(made("Deployment", "shop"), is_late=is_late)
        candidate.obj["metadata"]["managedFields"].append(record)
        assert bool(reasons_to_keep([candidate], [])) == stays
        assert bool(doubts_about([candidate], [])) == stays_later


def test_on_detaching_any_change_keeps_an_object_without_managed_fields() -> None:
    """Kubernetes records no writers of a ConfigMap that was created empty."""
    obj: Object = {"kind": "ConfigMap", "metadata": {"name": "notes", "uid": "u"}}
    candidate = of_run(obj, is_late=False)
    assert not reasons_to_keep([candidate], [])
    assert work_of_children([obj], {"u": candidate.writes}) == {"u"}
    obj["data"] = {"by": "user"}
    assert reasons_to_keep([candidate], []) == {"u": "somebody else has changed it"}
    assert not work_of_children([obj], {"u": candidate.writes})
    assert not reasons_to_keep([candidate._replace(is_changed_only_by_pods=True)], [])


def test_the_runs_own_kubectl_command_keeps_an_object_only_if_a_user_repeats_it() -> None:
    candidate = of_run(made("ConfigMap", "shop", by="kubectl-patch"), is_late=False)
    [record] = candidate.obj["metadata"]["managedFields"]
    record["fieldsV1"] = {}  # an operator has taken its field
    assert not reasons_to_keep([candidate], [])
    record["time"] = "2026-01-01T00:00:01Z"
    assert reasons_to_keep([candidate], [])


def test_a_later_write_of_the_run_does_not_hide_the_users() -> None:
    created, before, after = (made("ConfigMap", "shop") for _ in range(3))
    before["metadata"]["managedFields"].append({"manager": "kubectl-patch", "fieldsV1": MANIFEST})
    after["metadata"]["managedFields"].append({"manager": "kubectl-patch"})
    writes = with_write(writes_between({}, created), before, after)
    assert reasons_to_keep([Candidate(after, writes, is_late=False)], [])


def test_the_journal_tells_kubectl_in_a_pod_from_the_users() -> None:
    obj = made("ConfigMap", "shop") | {"apiVersion": "v1"}
    creation = {"actor": "admin", "before": None, "after": obj}
    by_user = creation | {"before": obj}
    by_pod = by_user | {"actor": "system:serviceaccount:lab:job"}
    assert is_changed_only_by_pods(obj, [by_user, creation, by_pod])
    assert not is_changed_only_by_pods(obj, [creation, by_user, by_pod])
    assert not is_changed_only_by_pods(obj, [])


@pytest.mark.parametrize(
    ("by", "year", "stays_on_detaching", "stays_later"),
    [
        ("kubectl-create", 2027, True, True),
        ("operator", 2027, False, True),
        ("kubectl-expose", 2026, True, True),
        ("kubectl-create", 2026, False, False),
        ("kubectl-expose", 2025, False, False),
    ],
)
def test_a_new_service_keeps_the_workload_that_it_selects(
    by: str, year: int, stays_on_detaching: bool, stays_later: bool
) -> None:
    service = made("Service", "mine", by, selector={"app": "shop"})
    service["metadata"]["creationTimestamp"] = f"{year}-01-01T00:00:00Z"
    workloads = [
        made("Deployment", name, template={"metadata": {"labels": {"app": name}}})
        for name in ("shop", "other")
    ]
    for is_late, stays in ((False, stays_on_detaching), (True, stays_later)):
        candidates = [of_run(each, is_late=is_late) for each in workloads]
        assert [*reasons_to_keep(candidates, [service])] == (["shop"] if stays else [])
        assert bool(doubts_about(candidates, [service])) == (year >= 2026)


def test_an_apply_that_the_user_may_have_repeated_stays_only_in_a_late_cleanup() -> None:
    obj = made("ConfigMap", "shop", by="kubectl")
    assert reasons_to_keep([of_run(obj)], [])
    assert not reasons_to_keep([of_run(obj, is_late=False)], [])


def test_an_object_without_managed_fields_stays_if_its_content_has_changed() -> None:
    candidate = of_run({"kind": "ConfigMap", "metadata": {"name": "notes", "uid": "u"}})
    assert not reasons_to_keep([candidate], [])
    candidate.obj["data"] = {"by": "user"}
    assert reasons_to_keep([candidate], [])


def test_a_ledger_without_writes_keeps_what_the_test_api_did_not_write() -> None:
    objects = [made("Pod", "own"), made("Pod", "labelled", by="kubectl-label")]
    assert [*reasons_to_keep([Candidate(obj, {}, True) for obj in objects], [])] == ["labelled"]


@pytest.mark.parametrize(("by", "kept"), [("kubelet", set()), ("kubectl-label", {"shop", "key"})])
def test_a_pod_that_the_user_has_changed_keeps_its_owners_and_what_they_need(
    by: str, kept: set[str]
) -> None:
    shop = made("Deployment", "shop", envFrom=[{"secretRef": {"name": "key"}}])
    candidates = [*map(of_run, (shop, made("Secret", "key"), made("Secret", "unused")))]
    others = [made("ReplicaSet", "set", owner="shop"), made("Pod", "pod", by, owner="set")]
    assert reasons_to_keep(candidates, others).keys() == kept


def test_on_detaching_an_older_pod_keeps_only_its_claim_and_a_new_one_all_it_uses() -> None:
    objects = [made(CLAIM, "data"), made("ConfigMap", "settings")]
    candidates = [of_run(obj, is_late=False) for obj in objects]
    volumes = [
        {"persistentVolumeClaim": {"claimName": "data"}},
        {"configMap": {"name": "settings"}},
    ]
    pod = made("Pod", "mine", volumes=volumes)
    assert reasons_to_keep(candidates, [pod]).keys() == {"data", "settings"}
    pod["metadata"]["creationTimestamp"] = "2025-01-01T00:00:00Z"
    assert reasons_to_keep(candidates, [pod]) == {"data": "pod/mine depends on it"}
    pod["metadata"]["namespace"] = "other"
    assert not reasons_to_keep(candidates, [pod])


def test_the_users_stateful_set_keeps_the_claims_of_its_pods() -> None:
    candidates = [of_run(made(CLAIM, name)) for name in ("data-db-0", "data-db-copy")]
    database = made("StatefulSet", "db", volumeClaimTemplates=[{"metadata": {"name": "data"}}])
    assert [*reasons_to_keep(candidates, [database])] == ["data-db-0"]


def containers(**fields: str) -> Object:
    return {"containers": [{"name": "web", **fields}]}


IMAGE = {"f:containers": {'k:{"name":"web"}': {".": {}, "f:image": {}}}}


@pytest.mark.parametrize(
    "metadata",
    [
        {"annotations": {LAST_APPLIED: json.dumps(containers(image="new"))}},
        {"managedFields": [{"manager": "kubectl", "operation": "Apply", "fieldsV1": IMAGE}]},
    ],
)
def test_an_edit_stays_where_the_user_has_applied_the_same_value(metadata: Object) -> None:
    original, left = containers(image="old"), containers(image="new", workingDir="/test")
    current = left | {"metadata": metadata}
    assert with_applied_values(original, current, left, {}) == containers(image="new")
    # The same traces, if they are the run's.
    assert with_applied_values(original, current, current, writes_between({}, current)) == original
