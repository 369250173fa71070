"""The steps of a Deployment's rollout, their arithmetic, and the Deployment's conditions."""

from __future__ import annotations

import itertools
from typing import Any

import pytest

from podwire.agents.controllers.deployment.core.plan import (
    DESIRED,
    MAX,
    REVISION,
    REVISION_HISTORY,
    new_replicaset,
    plan_deployment,
)
from podwire.agents.controllers.deployment.core.rollout import (
    Size,
    fenceposts,
    new_size,
    proportional,
    shrink_old,
)
from podwire.agents.controllers.deployment.core.status import deployment_status, resume_or_pause
from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan
from podwire.agents.controllers.shared.core.template import template_hash
from podwire.emulator.kube.client.resource import DEPLOYMENTS, REPLICASETS
from tests.support.cluster.controller_values import (
    NOW,
    TEMPLATE,
    Object,
    condition,
    controller_reference,
    events,
    obj,
    pod,
    stamp,
    writes,
)

RECREATE = {"type": "Recreate"}


def deployment(replicas: int = 4, *, metadata: Object | None = None, **spec: Any) -> Object:
    """Return a Deployment at revision 9, which may surge by one pod and lack one."""
    status = spec.pop("status", None)
    defaults = {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": "web"}},
        "template": TEMPLATE,
        "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 1}},
    }
    metadata = {"annotations": {REVISION: "9"}, **(metadata or {})}
    return obj(spec=defaults | spec, status=status, **metadata)


def replica_set(
    revision: int, replicas: int, *, available: int | None = None, desired: int = 4, **metadata: Any
) -> Object:
    """Return the ReplicaSet ``rREVISION``; that of revision 9 has the Deployment's template."""
    available = replicas if available is None else available
    template = TEMPLATE if revision == 9 else {"spec": {"hostname": f"old-{revision}"}}
    annotations = {REVISION: str(revision), DESIRED: str(desired), MAX: str(desired + 1)}
    return obj(
        f"r{revision}",
        spec={"replicas": replicas, "template": template},
        status={"replicas": replicas, "readyReplicas": available, "availableReplicas": available},
        **{"created": revision - 100, "annotations": annotations, **metadata},
    )


def steps(owner: Object, *replica_sets: Object, pods: Object | None = None) -> list[Any]:
    """Return the writes of the next step, without that of the status."""
    plan = plan_deployment(owner, replica_sets, pods or {}, NOW)
    return [action for action in writes(plan) if "status" not in getattr(action, "body", {})]


def sizes(owner: Object, *replica_sets: Object, pods: Object | None = None) -> dict[str, int]:
    """Return the replicas that the next step writes, by the name of the ReplicaSet."""
    written = {}
    for action in steps(owner, *replica_sets, pods=pods):
        if isinstance(action, Create):
            written["new"] = action.obj["spec"]["replicas"]
        else:
            written[action.name] = action.body["spec"]["replicas"]
    return written


def test_a_rollout_can_always_make_progress_and_never_lacks_more_than_all_pods() -> None:
    def limits(surge: int, unavailable: int) -> tuple[int, int]:
        rolling = {"maxSurge": surge, "maxUnavailable": unavailable}
        return fenceposts(deployment(strategy={"rollingUpdate": rolling}), 4)

    assert [limits(0, 0), limits(1, 0), limits(0, 2), limits(9, 9)] == [
        (0, 1),
        (1, 0),
        (0, 2),
        (9, 4),
    ]
    assert fenceposts(deployment(strategy=RECREATE), 4) == (0, 0)
    assert fenceposts(deployment(strategy=None), 10) == (3, 2)


def test_the_new_replica_set_grows_while_the_surge_allows_it() -> None:
    for surge, new, old in itertools.product(range(3), range(6), range(6)):
        expected = min(new, 4)
        while expected < 4 and expected + old < 4 + surge:
            expected += 1
        assert new_size(4, surge, new, new + old) == expected, (surge, new, old)


def shrunk_pod_by_pod(least: int, new: Size, old: list[Size]) -> tuple[int, ...]:
    """Model upstream's reconcileOldReplicaSets: first unhealthy pods, then healthy ones."""
    replicas = [each.replicas for each in old]
    budget = sum(replicas) + min(new.replicas, new.available) - least
    if budget <= 0:
        return tuple(replicas)
    for index, each in enumerate(old):
        while budget and replicas[index] > each.available:
            replicas[index] -= 1
            budget -= 1
    available = min(new.replicas, new.available) + sum(min(each[:2]) for each in old)
    for index in range(len(old)):
        while available > least and replicas[index]:
            replicas[index] -= 1
            available -= 1
    return tuple(replicas)


def test_old_replica_sets_shrink_as_far_as_availability_allows() -> None:
    # The last one has a status that still counts a deleted pod.
    shapes = [Size(0, 0), Size(1, 0), Size(1, 1), Size(3, 1), Size(3, 3), Size(1, 2)]
    for unavailable, new, *old in itertools.product((0, 2), shapes, shapes, shapes):
        expected = shrunk_pod_by_pod(4 - unavailable, new, old)
        assert shrink_old(4, unavailable, new, old) == expected, (unavailable, new, old)


@pytest.mark.parametrize(
    ("wanted", "surge", "before", "annotated", "expected"),
    [
        pytest.param(15, 3, (8, 5), 13, (11, 7), id="the example of the documentation"),
        pytest.param(7, 3, (8, 5), 13, (6, 4), id="down"),
        pytest.param(0, 3, (8, 5), 13, (0, 0), id="to zero, without a surge"),
        pytest.param(1, 0, (1, 1), 2, (0, 1), id="to one"),
        pytest.param(10, 3, (8, 5), 10, (8, 5), id="the total is right"),
        pytest.param(7, 0, (2, 2, 2), 6, (3, 2, 2), id="the first gets what rounding leaves"),
        pytest.param(9, 0, (2, 2, 2), 6, (3, 3, 3), id="equal shares"),
        pytest.param(5, 0, (1, 1, 1), 3, (2, 2, 1), id="the last gets what is left"),
        pytest.param(3, 0, (1, 1), 2, (2, 1), id="one more"),
        pytest.param(4, 0, (2, 2, 2), 6, (1, 1, 2), id="the last loses what is left"),
        pytest.param(1, 0, (1, 1, 1), 1, (0, 0, 1), id="a shrink continues with the next"),
        pytest.param(6, 0, (2, 1), 0, (5, 1), id="unknown proportions"),
    ],
)
def test_scaling_during_a_rollout_is_proportional(
    wanted: int, surge: int, before: tuple[int, ...], annotated: int, expected: tuple[int, ...]
) -> None:
    with_annotation = [Size(replicas, 0, annotated) for replicas in before]
    assert proportional(wanted, surge, annotated * 9, with_annotation) == expected
    assert proportional(wanted, surge, annotated, [Size(each, 0) for each in before]) == expected


def test_a_new_replica_set_has_the_hash_in_its_name_labels_and_selector() -> None:
    annotations = {"note": "1", "kubectl.kubernetes.io/last-applied-configuration": "{}"}
    owner = deployment(
        minReadySeconds=5, status={"collisionCount": 2}, metadata={"annotations": annotations}
    )
    hash_ = template_hash(TEMPLATE, 2)
    labels = {"app": "web", "pod-template-hash": hash_}
    created = new_replicaset(owner, replicas=1, revision=3)
    assert created["metadata"] == {
        "name": f"web-{hash_}",
        "namespace": "shop",
        "labels": labels,
        "annotations": {"note": "1", REVISION: "3", DESIRED: "4", MAX: "5"},
        "ownerReferences": [controller_reference(kind="Deployment")],
    }
    assert created["spec"] == {
        "replicas": 1,
        "minReadySeconds": 5,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": TEMPLATE["spec"]},
    }
    assert TEMPLATE["metadata"]["labels"] == {"app": "web"}


def test_a_rolling_update_grows_the_new_set_before_it_shrinks_old_ones() -> None:
    assert sizes(deployment(), replica_set(8, 4)) == {"new": 1}
    assert sizes(deployment(), replica_set(8, 3), replica_set(9, 1)) == {"r9": 2}
    assert sizes(deployment(), replica_set(8, 3), replica_set(9, 2, available=0)) == {}
    in_flight = replica_set(8, 2), replica_set(7, 1), replica_set(9, 2)
    assert sizes(deployment(), *in_flight) == {"r7": 0, "r8": 1}


def test_each_change_of_size_is_conditional_and_has_an_event() -> None:
    def message(*replica_sets: Object) -> list[str]:
        plan = plan_deployment(deployment(), replica_sets, {}, NOW)
        return [text for _, _, text in events(plan)]

    assert message(replica_set(9, 3)) == ["Scaled up replica set r9 from 3 to 4"]
    assert message(replica_set(9, 5)) == ["Scaled down replica set r9 from 5 to 4"]
    assert message(replica_set(9, 4, desired=3)) == []
    assert message(replica_set(8, 5)) == []
    metadata = {"annotations": {DESIRED: "4", MAX: "5"}, "resourceVersion": "7"}
    patch = Patch(REPLICASETS, "shop", "r9", {"metadata": metadata, "spec": {"replicas": 4}})
    assert steps(deployment(), replica_set(9, 4, desired=3)) == [patch]


def test_recreate_starts_new_pods_only_when_the_old_ones_have_stopped() -> None:
    owner = deployment(strategy=RECREATE)
    stopped, unfinished = replica_set(8, 0), {"uid-r8": [pod(phase="Failed"), pod(deleting=True)]}
    assert sizes(owner, replica_set(6, 0), replica_set(7, 1), replica_set(8, 3)) == {
        "r7": 0,
        "r8": 0,
    }
    assert sizes(owner, stopped, pods=unfinished) == {}
    assert sizes(owner, stopped, pods={"uid-r8": [pod(phase="Failed")]}) == {"new": 4}
    assert sizes(owner, stopped, replica_set(9, 0)) == {"r9": 4}
    assert sizes(owner, stopped, replica_set(9, 4)) == {}


def test_a_deployment_that_is_being_deleted_changes_no_replica_set() -> None:
    assert steps(deployment(metadata={"deleting": True}), replica_set(8, 4)) == []


def test_a_paused_deployment_scales_its_only_active_or_else_its_latest_set() -> None:
    paused = deployment(6, paused=True)
    assert sizes(paused) == {}
    assert sizes(paused, replica_set(8, 4), replica_set(9, 0)) == {"r8": 6}
    assert sizes(paused, replica_set(7, 0), replica_set(8, 0), replica_set(9, 0)) == {"r9": 6}
    assert sizes(paused, replica_set(8, 0), replica_set(7, 0)) == {"r8": 6}
    assert sizes(deployment(paused=True), replica_set(8, 4)) == {}
    assert sizes(deployment(paused=True, strategy=RECREATE), replica_set(8, 4)) == {}


def test_a_new_size_is_applied_before_the_rollout_continues() -> None:
    assert sizes(deployment(6), replica_set(8, 4)) == {"r8": 6}
    assert sizes(deployment(), replica_set(7, 0, desired=2), replica_set(8, 4)) == {"new": 1}
    assert sizes(deployment(), replica_set(8, 4, annotations={REVISION: "8"})) == {"new": 1}
    assert sizes(deployment(9), replica_set(8, 3), replica_set(9, 2)) == {"r8": 6, "r9": 4}


def test_of_equal_sets_the_newer_grows_and_the_older_shrinks() -> None:
    equal = replica_set(8, 2, desired=3), replica_set(9, 2, desired=3)
    assert sizes(deployment(4), *equal) == {"r8": 2, "r9": 3}
    assert sizes(deployment(2), *equal) == {"r8": 1, "r9": 2}


def test_the_status_gives_the_proportions_of_sets_without_an_annotation() -> None:
    old, new = replica_set(8, 3), replica_set(9, 2)
    del old["metadata"]["annotations"][MAX], new["metadata"]["annotations"][MAX]
    assert sizes(deployment(9, status={"replicas": 5}), old, new) == {"r8": 6, "r9": 4}
    assert sizes(deployment(9), old, new) == {"r8": 8, "r9": 2}


def test_old_sets_are_emptied_during_a_pause_only_if_the_new_one_is_saturated() -> None:
    paused, old = deployment(paused=True), [replica_set(7, 0, desired=2), replica_set(8, 1)]
    assert sizes(paused, *old, replica_set(9, 4)) == {"r8": 0}
    assert sizes(paused, *old, replica_set(9, 4, available=3)) == {}
    assert sizes(paused, *old, replica_set(9, 4, desired=5)) == {"r9": 4}
    assert sizes(paused, *old, replica_set(9, 5, available=4)) == {"r9": 4}
    recreate = deployment(6, paused=True, strategy=RECREATE)
    assert sizes(recreate, *old, replica_set(9, 4)) == {}


@pytest.mark.parametrize("spec", [{}, {"paused": True}, {"strategy": RECREATE}, {"replicas": 6}])
def test_the_new_set_first_inherits_annotations_and_min_ready_seconds(spec: Object) -> None:
    annotations = {"note": "1", "same": "2", REVISION: "9"}
    owner = deployment(minReadySeconds=5, metadata={"annotations": annotations}, **spec)
    new = replica_set(9, 1)
    new["metadata"]["annotations"]["same"] = "2"
    body = {"metadata": {"annotations": {"note": "1"}}, "spec": {"minReadySeconds": 5}}
    assert steps(owner, new) == [Patch(REPLICASETS, "shop", "r9", body)]


def test_zero_min_ready_seconds_is_the_same_as_none() -> None:
    new = replica_set(9, 4)
    assert steps(deployment(minReadySeconds=0), new) == []
    new["spec"]["minReadySeconds"] = 0
    assert steps(deployment(), new) == []
    new["spec"]["minReadySeconds"] = 5
    assert [each.body for each in steps(deployment(), new)] == [{"spec": {"minReadySeconds": None}}]


def annotation_changes(own: Object, *old: Object) -> list[tuple[object, Object]]:
    patches = steps(deployment(), replica_set(9, 4, annotations=own), *old)
    return [(each.resource, each.body["metadata"]["annotations"]) for each in patches]


def test_a_set_that_is_used_again_gets_the_next_revision_and_a_bounded_history() -> None:
    newest = replica_set(12, 0)
    shown = (DEPLOYMENTS, {REVISION: "13"})
    assert annotation_changes({REVISION: "9", REVISION_HISTORY: "2"}, newest) == [
        (REPLICASETS, {REVISION: "13", REVISION_HISTORY: "2,9"}),
        shown,
    ]
    assert annotation_changes({}, newest) == [(REPLICASETS, {REVISION: "13"}), shown]
    assert annotation_changes({REVISION: "13"}, newest) == [shown]
    assert annotation_changes({}, replica_set(1, 0, annotations={}))[0][1] == {REVISION: "1"}

    filler = "1" * 1998
    (_, changes), _ = annotation_changes({REVISION: "9", REVISION_HISTORY: f"2,{filler}"}, newest)
    assert changes[REVISION_HISTORY] == f"{filler},9"


def deleted(owner: Object, *old: Object) -> list[str]:
    actions = steps(owner, replica_set(9, 4), *old)
    return [action.name for action in actions if isinstance(action, Delete)]


def test_the_lowest_revisions_beyond_the_limit_are_deleted_after_the_rollout() -> None:
    done = {"replicas": 4, "updatedReplicas": 4, "availableReplicas": 4}
    old = replica_set(1, 0, created=-1), replica_set(2, 0), replica_set(3, 0, deleting=True)
    assert deleted(deployment(revisionHistoryLimit=1, status=done), *old) == ["r1"]
    assert deleted(deployment(revisionHistoryLimit=1, paused=True), *old) == ["r1"]
    assert deleted(deployment(revisionHistoryLimit=3, status=done), *old) == []
    for unfinished in ({"updatedReplicas": 3}, {"availableReplicas": 3}, {"replicas": 5}):
        assert deleted(deployment(revisionHistoryLimit=1, status=done | unfinished), *old) == []
    eleven = [replica_set(-number, 0) for number in range(11)]
    assert deleted(deployment(status=done), *eleven) == ["r-10"]


def test_a_revision_is_kept_while_it_has_pods_or_an_outdated_status() -> None:
    owner = deployment(revisionHistoryLimit=0, paused=True)
    with_pods = replica_set(1, 0) | {"status": {"replicas": 1}}
    observed = replica_set(3, 0, generation=2) | {"status": {"observedGeneration": 2}}
    assert deleted(owner, with_pods, replica_set(2, 0, generation=1), observed) == ["r3"]


def reported(owner: Object, *replica_sets: Object) -> tuple[Object, float | None]:
    """Return the status after the next update, and the delay until the next check."""
    new = next((each for each in replica_sets if each["metadata"]["name"] == "r9"), None)
    plan = deployment_status(owner, replica_sets, new, NOW)
    return (plan.actions[0].body["status"] if plan.actions else owner["status"]), plan.again_s


def condition_in(status: Object, type_: str) -> Object | None:
    return next((each for each in status["conditions"] if each["type"] == type_), None)


def test_the_status_sums_the_replica_sets_and_is_written_only_if_it_changes() -> None:
    owner = deployment(status={"collisionCount": 1}, metadata={"generation": 6})
    old, new = replica_set(8, 3, available=2), replica_set(9, 2, available=1)
    new["status"]["readyReplicas"] = 2
    status, _ = reported(owner, old, new)
    available = condition(
        "Available",
        since=0,
        lastUpdateTime=stamp(),
        reason="MinimumReplicasAvailable",
        message="Deployment has minimum availability.",
    )
    assert status == {
        "observedGeneration": 6,
        "replicas": 5,
        "updatedReplicas": 2,
        "readyReplicas": 4,
        "availableReplicas": 3,
        "unavailableReplicas": 2,
        "collisionCount": 1,
        "conditions": [available],
    }
    assert deployment_status(owner | {"status": status}, [old, new], new, NOW + 9) == Plan()


def test_zero_counts_are_omitted_and_too_few_pods_are_unavailable() -> None:
    status, _ = reported(deployment(), replica_set(8, 1) | {"status": {"availableReplicas": 2}})
    assert condition_in(status, "Available")["status"] == "False"
    del status["conditions"]
    assert status == {"observedGeneration": 0, "availableReplicas": 2}


def progressing(reason: str, status: str = "True", updated: float = -100) -> Object:
    return condition(
        "Progressing", status, reason=reason, message="earlier", lastUpdateTime=stamp(updated)
    )


def progress(
    known: Object | None, *replica_sets: Object, before: Object | None = None, **spec: Any
) -> tuple[Object | None, float | None]:
    """Return the new Progressing condition; by default, a rollout has not moved."""
    counts = {"replicas": 5, "updatedReplicas": 2, "readyReplicas": 3, "availableReplicas": 3}
    status = counts | (before or {}) | {"conditions": [known] if known else []}
    owner = deployment(**{"progressDeadlineSeconds": 600, **spec}, status=status)
    replica_sets = replica_sets or (replica_set(8, 3), replica_set(9, 2, available=0))
    status, again_s = reported(owner, *replica_sets)
    return condition_in(status, "Progressing"), again_s


def updated(reason: str, message: str, status: str = "True", since: float = -500) -> Object:
    return condition(
        "Progressing", status, since, reason=reason, message=message, lastUpdateTime=stamp()
    )


def test_a_rollout_begins_with_its_replica_set_and_ends_when_all_pods_are_available() -> None:
    created = "NewReplicaSetCreated", 'Created new replica set "r9"'
    complete = progressing("NewReplicaSetAvailable")
    assert progress(None, replica_set(8, 4)) == (None, None)
    assert progress(None) == (updated(*created, since=0), 600)
    assert progress(complete) == (updated(*created), 600)
    done = updated("NewReplicaSetAvailable", 'ReplicaSet "r9" has successfully progressed.')
    assert progress(progressing("ReplicaSetUpdated"), replica_set(9, 4)) == (done, None)
    assert progress(done, replica_set(9, 4, available=1)) == (done, None)
    # With Recreate, old and new pods never coexist; the condition names another ReplicaSet.
    assert progress(complete, replica_set(9, 4, available=0)) == (updated(*created), 600)
    assert progress(complete, replica_set(9, 4)) == (complete | {"message": done["message"]}, None)


@pytest.mark.parametrize(
    "before",
    [
        {"replicas": 4, "updatedReplicas": 1},
        {"replicas": 6},
        {"readyReplicas": 2},
        {"availableReplicas": 2},
    ],
)
def test_any_progress_restarts_the_deadline(before: Object) -> None:
    moving = "ReplicaSetUpdated", 'ReplicaSet "r9" is progressing.'
    assert progress(progressing("ReplicaSetUpdated"), before=before) == (updated(*moving), 600)
    timed_out = progressing("ProgressDeadlineExceeded", "False")
    assert progress(timed_out, before=before) == (updated(*moving, since=0), 600)


def test_a_rollout_without_progress_times_out_at_its_deadline() -> None:
    stalled = progressing("ReplicaSetUpdated", updated=-599)
    assert progress(stalled) == (stalled, 2)
    message = 'ReplicaSet "r9" has timed out progressing.'
    timed_out = updated("ProgressDeadlineExceeded", message, "False", since=0)
    assert progress(progressing("ReplicaSetUpdated", updated=-600)) == (timed_out, None)
    assert progress(timed_out) == (timed_out, None)


def test_a_pause_stops_the_deadline_and_without_one_there_is_no_condition() -> None:
    overdue = progressing("ReplicaSetUpdated", updated=-900)
    assert progress(overdue, paused=True) == (overdue, None)
    assert progress(overdue, progressDeadlineSeconds=2**31 - 1) == (None, None)


def test_a_pause_is_noted_before_anything_else_unless_the_deadline_is_exceeded() -> None:
    def paused(*conditions: Object) -> Object:
        status = {"conditions": list(conditions)}
        return deployment(paused=True, progressDeadlineSeconds=600, status=status)

    noted = updated("DeploymentPaused", "Deployment is paused", "Unknown", since=0)
    patch = Patch(DEPLOYMENTS, "shop", "web", {"status": {"conditions": [noted]}}, "status")
    assert plan_deployment(paused(), [replica_set(9, 1)], {}, NOW) == Plan((patch,))
    assert resume_or_pause(paused(progressing("ProgressDeadlineExceeded", "False")), NOW) is None


def test_a_replica_failure_is_that_of_the_new_set_or_without_one_of_any() -> None:
    def failing(revision: int) -> Object:
        failure = condition("ReplicaFailure", reason="FailedCreate", message=f"quota {revision}")
        return replica_set(revision, 1) | {"status": {"conditions": [failure]}}

    def message(owner: Object, *replica_sets: Object) -> str | None:
        failure = condition_in(reported(owner, *replica_sets)[0], "ReplicaFailure")
        return failure and failure["message"]

    assert message(deployment(), failing(8), failing(9)) == "quota 9"
    assert message(deployment(), replica_set(7, 1), failing(8)) == "quota 8"
    failed_before = deployment(status={"conditions": [condition("ReplicaFailure")]})
    assert message(failed_before, failing(8), replica_set(9, 1)) is None


def test_a_replica_set_without_a_status_has_no_available_pod() -> None:
    created = replica_set(9, 4)
    del created["status"]
    assert reported(deployment(), created)[0]["unavailableReplicas"] == 4
