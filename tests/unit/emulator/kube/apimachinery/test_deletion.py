"""What a second deletion changes in an object that is terminating."""

from __future__ import annotations

import pytest

from podwire.emulator.kube.apimachinery.deletion import plan_delete, with_grace_period
from podwire.emulator.kube.apimachinery.kinds.core.configmap import KIND as CONFIG_MAP
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.times import rfc3339

RUNNING = {"metadata": {"name": "p"}, "spec": {"nodeName": "n"}}
TERMINATING = plan_delete(POD, RUNNING, DeleteOptions(grace_period_seconds=60), now=1000).obj


@pytest.mark.parametrize(("now", "ends_at", "period_s"), [(1005, 1020, 20), (1050, 1050, 1)])
def test_a_shorter_grace_period_counts_from_the_first_deletion(
    now: int, ends_at: int, period_s: int
) -> None:
    plan = plan_delete(POD, TERMINATING, DeleteOptions(grace_period_seconds=20), now)
    assert plan.obj["metadata"] == {
        "name": "p",
        "deletionTimestamp": rfc3339(ends_at),
        "deletionGracePeriodSeconds": period_s,
    }


def test_a_longer_grace_period_changes_nothing_not_even_the_policy() -> None:
    options = DeleteOptions(grace_period_seconds=90, propagation_policy="Orphan")
    assert plan_delete(POD, TERMINATING, options, now=1001) == (False, TERMINATING)


def test_another_policy_replaces_the_finalizer_of_the_first() -> None:
    first = {"metadata": {"name": "m"}}
    orphaning = plan_delete(CONFIG_MAP, first, DeleteOptions(orphan_dependents=True), 0).obj
    assert orphaning["metadata"]["finalizers"] == ["orphan"]
    assert plan_delete(CONFIG_MAP, orphaning, DeleteOptions(), 1) == (False, orphaning)
    assert plan_delete(CONFIG_MAP, orphaning, DeleteOptions(orphan_dependents=False), 1).remove


def test_admission_sees_the_grace_period_that_applies() -> None:
    assert with_grace_period(POD, RUNNING, DeleteOptions()).grace_period_seconds == 30
    assert with_grace_period(CONFIG_MAP, RUNNING, DeleteOptions()) == DeleteOptions()
