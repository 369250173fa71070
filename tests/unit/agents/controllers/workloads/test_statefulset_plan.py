"""The pods and claims of a StatefulSet, step by step."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from podwire.agents.controllers.statefulset.core import (
    make_claims,
    make_pod,
    ordinal_of,
    plan_pods,
    set_status,
)
from tests.support.builders import running_pod

Object = dict[str, Any]
NEW, OLD = "web-new", "web-old"


def stateful_set(replicas: int = 3, **spec: Any) -> Object:
    claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}}
    return {
        "metadata": {"name": "web", "namespace": "a", "uid": "s", "generation": 2},
        "spec": {
            "replicas": replicas,
            "serviceName": "web-all",
            "selector": {"matchLabels": {"app": "web"}},
            "template": {
                "metadata": {"labels": {"app": "web"}},
                "spec": {"containers": [], "volumes": [{"name": "tmp"}, {"name": "data"}]},
            },
            "volumeClaimTemplates": [claim],
            **spec,
        },
    }


def replica(ordinal: int, *, ready: bool = True, revision: str = NEW, **meta: Any) -> Object:
    """Return a running pod with the name and labels that the controller gives it."""
    metadata = make_pod(stateful_set(), ordinal, {}, revision)["metadata"]
    return running_pod(ready=ready, metadata=metadata | meta)


def steps(owner: Object, *pods: Object) -> tuple[list[int], list[str]]:
    plan = plan_pods(owner, pods, NEW, 0.0)
    return list(plan.create), [each["metadata"]["name"] for each in plan.delete]


def test_pods_are_created_in_order_once_their_predecessors_are_ready() -> None:
    owner = stateful_set()
    assert steps(owner) == ([0], [])
    assert steps(owner, replica(0, ready=False)) == ([], [])
    assert steps(owner, replica(0)) == ([1], [])
    assert steps(owner, replica(0), replica(2)) == ([1], [])
    assert steps(owner, replica(0), replica(1), replica(2)) == ([], [])
    assert steps(stateful_set(2, ordinals={"start": 5}), replica(5)) == ([6], [])


def test_parallel_pods_are_created_and_deleted_concurrently() -> None:
    parallel = {"podManagementPolicy": "Parallel"}
    assert steps(stateful_set(**parallel), replica(1, ready=False)) == ([0, 2], [])
    assert steps(stateful_set(0, **parallel), replica(0), replica(1)) == ([], ["web-1", "web-0"])


def test_excess_pods_are_deleted_one_by_one_from_the_highest() -> None:
    owner = stateful_set(1)
    assert steps(owner, replica(0), replica(1), replica(2)) == ([], ["web-2"])
    assert steps(owner, replica(0), replica(1), replica(2, deletionTimestamp="now")) == ([], [])
    assert steps(owner, replica(0, ready=False), replica(1)) == ([], [])


def test_scaling_down_halts_while_pods_are_not_ready() -> None:
    owner, first, second = stateful_set(0), replica(0, ready=False), replica(1, ready=False)
    assert steps(owner, first, second, replica(2, ready=False)) == ([], [])
    assert steps(owner, first, second, replica(2)) == ([], ["web-2"])
    assert steps(owner, first) == ([], ["web-0"])
    assert steps(owner, replica(0), second) == ([], ["web-1"])
    all_at_once = stateful_set(0, podManagementPolicy="Parallel")
    assert steps(all_at_once, first, second) == ([], ["web-1", "web-0"])


def test_failed_pods_are_deleted_and_recreated() -> None:
    failed = replica(0) | {"status": {"phase": "Failed"}}
    assert steps(stateful_set(1), failed) == ([], ["web-0"])


@pytest.mark.parametrize(
    ("strategy", "deleted"),
    [
        ({}, ["web-2"]),
        ({"type": "RollingUpdate", "rollingUpdate": {"partition": 3}}, []),
        ({"type": "OnDelete"}, []),
    ],
)
def test_old_pods_are_replaced_from_the_highest(strategy: Object, deleted: list[str]) -> None:
    old = [replica(number, revision=OLD) for number in range(3)]
    assert steps(stateful_set(updateStrategy=strategy), *old) == ([], deleted)


def test_an_update_waits_for_each_pod_and_stops_at_the_partition() -> None:
    owner = stateful_set(updateStrategy={"rollingUpdate": {"partition": 1}})
    old = [replica(number, revision=OLD) for number in range(2)]
    assert steps(owner, *old, replica(2, ready=False)) == ([], [])
    assert steps(owner, *old, replica(2)) == ([], ["web-1"])
    assert steps(owner, old[0], replica(1), replica(2)) == ([], [])


def test_a_pod_has_its_name_as_hostname_and_its_own_claims() -> None:
    owner = stateful_set()
    before = copy.deepcopy(owner)
    made = make_pod(owner, 1, owner["spec"]["template"], NEW)
    assert made["metadata"]["labels"] == {
        "app": "web",
        "apps.kubernetes.io/pod-index": "1",
        "controller-revision-hash": NEW,
        "statefulset.kubernetes.io/pod-name": "web-1",
    }
    assert [made["spec"]["hostname"], made["spec"]["subdomain"]] == ["web-1", "web-all"]
    assert made["spec"]["volumes"] == [
        {"name": "data", "persistentVolumeClaim": {"claimName": "data-web-1"}},
        {"name": "tmp"},
    ]
    (claim,) = make_claims(owner, 1)
    assert claim["metadata"] == {"name": "data-web-1", "namespace": "a", "labels": {"app": "web"}}
    assert owner == before
    going = stateful_set(persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"})
    assert make_claims(going, 1)[0]["metadata"]["ownerReferences"][0]["uid"] == "s"


def test_names_of_others_have_no_ordinal() -> None:
    names = ["web-0", "web-12", "web-01", "web-x", "web2-0", "web"]
    found = [ordinal_of(stateful_set(), {"metadata": {"name": name}}) for name in names]
    assert found == [0, 12, None, None, None, None]


def test_the_status_keeps_the_old_revision_until_all_are_updated() -> None:
    owner = stateful_set(2) | {"status": {"currentRevision": OLD}}
    half = set_status(owner, [replica(0, revision=OLD), replica(1)], NEW, 0.0)
    assert [half["currentRevision"], half["currentReplicas"], half["updatedReplicas"]] == [
        OLD,
        1,
        1,
    ]
    done = set_status(owner, [replica(0), replica(1)], NEW, 0.0)
    assert [done["currentRevision"], done["readyReplicas"]] == [NEW, 2]
