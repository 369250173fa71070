"""What controllers remember between passes, and what they log about a failed pass."""

from __future__ import annotations

import asyncio
import logging
from typing import Any

import pytest

from podwire.agents.controllers.garbagecollector.core import (
    Item,
    Owner,
    OwnerGraph,
    item_of,
    plan_item,
)
from podwire.agents.controllers.job.core.plan import plan_job
from podwire.agents.controllers.shared.core.actions import Delete, Patch, replacing
from podwire.agents.controllers.shared.core.expectations import EXPECTATION_TIMEOUT_S, Expectations
from podwire.emulator.kube.apimachinery.patch import mergepatch
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import CONFIGMAPS


def test_abandoned_expectations_no_longer_count() -> None:
    expectations = Expectations()
    expectations.expect_creations("ns/rs", 3, now=0.0)
    later = EXPECTATION_TIMEOUT_S + 1
    assert expectations.satisfied("ns/rs", later)
    expectations.expect_creations("ns/rs", 1, now=later)
    assert not expectations.satisfied("ns/rs", later)
    expectations.creation_seen("ns/rs")
    assert expectations.satisfied("ns/rs", later)


def test_an_owner_that_waits_is_looked_at_when_a_reference_to_it_is_dropped() -> None:
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": "o"}

    def made(uid: str, **meta: Any) -> Item:
        metadata = {"name": uid, "namespace": "n", "uid": uid, **meta}
        return item_of({"metadata": metadata}, CONFIGMAPS)

    graph = OwnerGraph()
    graph.put(made("o", deletionTimestamp="now", finalizers=["foregroundDeletion"]))
    assert graph.put(made("d", ownerReferences=[reference])) == ["d"]
    assert graph.put(made("d")) == ["o"]
    assert graph.dependents("o") == []


def test_a_cycle_of_owners_can_be_deleted() -> None:
    graph = OwnerGraph()
    for uid, owner in (("a", "c"), ("b", "a"), ("c", "b")):
        reference = Owner(owner, "v1", "ConfigMap", owner, blocks=True)
        graph.put(Item(uid, CONFIGMAPS, "n", uid, "1", (reference,), False, ()))
    first = graph.get("a")
    assert first is not None
    work = graph.put(first._replace(deleting=True, finalizers=("foregroundDeletion",)))
    for _ in range(20):
        if not work:
            break
        item = graph.get(work.pop(0))
        if item is None:
            continue
        for action in plan_item(item, graph, dict.fromkeys("abc", True)).actions:
            found = graph.get(item.uid)
            assert found is not None
            if isinstance(action, Delete):
                assert action.propagation == "Foreground"
                found = found._replace(deleting=True, finalizers=("foregroundDeletion",))
                work += graph.put(found)
            elif isinstance(action, Patch) and action.kind == "json":
                owners = tuple(owner._replace(blocks=False) for owner in found.owners)
                work += graph.put(found._replace(owners=owners))
            else:
                work += graph.remove(item.uid)
    assert [graph.get(uid) for uid in "abc"] == [None] * 3


def test_pods_that_show_after_their_job_has_failed_are_deleted_too() -> None:
    condition = {"type": "Failed", "status": "True", "lastTransitionTime": "2024-01-01T00:00:00Z"}
    job: dict[str, Any] = {
        "metadata": {"name": "j", "namespace": "n"},
        "spec": {},
        "status": {"conditions": [condition], "failed": 1},
    }
    late = {"metadata": {"name": "late"}, "spec": {}, "status": {"phase": "Running"}}
    plan = plan_job(job, [late], 1.8e9)
    assert (plan.delete, plan.create, plan.status) == ((late,), (), job["status"])


@pytest.mark.slow
async def test_conflicts_that_a_slow_watch_explains_are_no_warnings(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Until the watch shows a write, its writer works with what it replaced."""
    caplog.set_level(logging.DEBUG)
    tries = 0
    done = asyncio.Event()

    async def reconcile(key: str) -> None:
        nonlocal tries
        tries += 1
        if tries < 8:
            raise ApiError(409, "Conflict", "the object has been modified")
        done.set()

    controller = Controller("deployment", reconcile, log=logging.getLogger("test"))
    controller.queue.add("n/d")
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        running = group.create_task(controller.run())
        await done.wait()
        running.cancel()
    levels = [record.levelno for record in caplog.records if record.name == "test"]
    assert levels == [logging.DEBUG] * 7


def test_a_patch_removes_what_is_missing_at_every_depth() -> None:
    old = {"a": {"b": {"c": 1, "d": [1]}}, "e": 2}
    new = {"a": {"b": {"d": [2]}}, "f": {}}
    assert mergepatch.apply(old, replacing(old, new)) == new
