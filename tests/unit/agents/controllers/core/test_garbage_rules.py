"""The graph of owners, and the three policies of cascading deletion."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.garbagecollector.core import (
    FOREGROUND,
    ORPHAN,
    Item,
    Owner,
    OwnerGraph,
    item_of,
    plan_item,
    unknown_owners,
)
from podwire.agents.controllers.shared.core.actions import Delete, Patch
from podwire.emulator.kube.client.resource import DEPLOYMENTS, PODS, REPLICASETS
from tests.support.cluster.controller_values import controller_reference, obj

WAITING = {"deleting": True, "finalizers": [FOREGROUND, "other"]}


def item(name: str, *owners: str, blocks: bool = True, **metadata: Any) -> Item:
    references = [controller_reference(each) | {"blockOwnerDeletion": blocks} for each in owners]
    return item_of(obj(name, ownerReferences=references, **metadata), PODS)


def graph_of(*items: Item) -> OwnerGraph:
    graph = OwnerGraph()
    for each in items:
        graph.put(each)
    return graph


def actions_for(subject: Item, *others: Item) -> tuple[Any, ...]:
    """Plan for an object whose owners exist if they are among the others."""
    graph = graph_of(subject, *others)
    exists = {owner.uid: graph.get(owner.uid) is not None for owner in subject.owners}
    return plan_item(subject, graph, exists).actions


def deletion(policy: str, version: str = "7") -> Delete:
    return Delete(PODS, "shop", "x", "uid-x", policy, resource_version=version)


def owner_patch(name: str, *operations: dict[str, Any]) -> Patch:
    same_object = {"op": "test", "path": "/metadata/uid", "value": f"uid-{name}"}
    return Patch(PODS, "shop", name, [same_object, *operations], kind="json")


def removal(index: int, owner: str) -> list[dict[str, Any]]:
    path = f"/metadata/ownerReferences/{index}"
    return [
        {"op": "test", "path": f"{path}/uid", "value": f"uid-{owner}"},
        {"op": "remove", "path": path},
    ]


def finalizers_patch(*finalizers: str) -> Patch:
    metadata = {"uid": "uid-x", "resourceVersion": "7", "finalizers": list(finalizers)}
    return Patch(PODS, "shop", "x", {"metadata": metadata})


def test_an_object_stays_without_owners_with_all_of_them_or_if_it_is_already_deleted() -> None:
    assert actions_for(item("x", finalizers=[ORPHAN, FOREGROUND])) == ()
    assert actions_for(item("x", "a"), item("a", deleting=True)) == ()
    assert actions_for(item("x", "a"), item("a", finalizers=[FOREGROUND])) == ()
    assert actions_for(item("x", "gone", deleting=True)) == ()


def test_an_object_with_a_live_owner_only_loses_its_other_references() -> None:
    actions = actions_for(item("x", "gone", "a", "b"), item("a"), item("b", **WAITING))
    assert actions == (owner_patch("x", *removal(2, "b"), *removal(0, "gone")),)


@pytest.mark.parametrize(
    ("finalizers", "policy"),
    [([], "Background"), ([FOREGROUND], "Foreground"), ([FOREGROUND, ORPHAN], "Orphan")],
)
def test_the_finalizers_of_garbage_choose_its_policy(finalizers: list[str], policy: str) -> None:
    garbage = item("x", "gone", finalizers=finalizers)
    assert actions_for(garbage, item("child", "x")) == (deletion(policy),)


def test_foreground_deletion_cascades_through_objects_that_have_dependents() -> None:
    subject, owner = item("x", "a"), item("a", **WAITING)
    assert actions_for(subject, owner) == (deletion("Background"),)
    assert actions_for(subject, owner, item("child", "x")) == (deletion("Foreground"),)


def test_an_object_in_a_cycle_stops_blocking_its_owners_before_it_is_deleted() -> None:
    path = "/metadata/ownerReferences/0"
    unblock = owner_patch(
        "x",
        {"op": "test", "path": f"{path}/uid", "value": "uid-a"},
        {"op": "add", "path": f"{path}/blockOwnerDeletion", "value": False},
    )
    actions = actions_for(item("x", "a"), item("a", "x", **WAITING), item("child", "x"))
    assert actions == (unblock, deletion("Foreground", version=""))


def test_an_owner_waits_only_for_references_to_itself_that_block() -> None:
    owner, lenient = item("x", **WAITING), item("lenient", "x", blocks=False)
    lenient = lenient._replace(owners=(*lenient.owners, Owner("uid-a", "v1", "Pod", "a", True)))
    assert actions_for(owner, lenient) == (finalizers_patch("other"),)
    assert actions_for(owner, lenient, item("child", "a", "x")) == ()


def test_orphaning_removes_only_the_references_to_the_deleted_owner() -> None:
    owner = item("x", deleting=True, finalizers=[ORPHAN])
    expected = (owner_patch("child", *removal(1, "x")), finalizers_patch())
    assert actions_for(owner, item("child", "a", "x")) == expected


def test_a_change_queues_the_objects_whose_plan_it_can_affect() -> None:
    graph = OwnerGraph()
    assert graph.put(item("a")) == []
    assert graph.put(item("b", deleting=True)) == ["uid-b"]
    assert graph.put(item("x", "a", "b", "unknown")) == ["uid-x"]
    assert graph.put(item("a", **WAITING)) == ["uid-a", "uid-x"]
    assert graph.put(item("y", "x", "a")) == ["uid-y"]
    assert graph.put(item("y", "x")) == ["uid-y", "uid-a"]
    assert graph.remove("uid-x") == ["uid-y", "uid-a"]
    assert graph.remove("uid-never") == []
    assert (graph.get("uid-x"), graph.dependents("uid-a")) == (None, [])


def test_an_owner_keeps_its_other_dependents_when_one_is_removed() -> None:
    graph = graph_of(item("x", "a", "a"), item("y", "a"), item("z", "b", "b"))
    graph.remove("uid-x")
    graph.remove("uid-z")
    assert (graph.dependents("uid-a"), graph.dependents("uid-b")) == ([item("y", "a")], [])


def test_a_change_that_affects_no_link_only_updates_the_version() -> None:
    graph = graph_of(item("x", "a"))
    assert graph.put(item("x", "a", resourceVersion="8")) == []
    assert graph.get("uid-x").resource_version == "8"
    assert graph.renew(obj("x"), obj("x", resourceVersion="9", labels={"a": "1"})) is True
    assert graph.renew(obj("x"), obj("x", finalizers=["f"])) is False
    assert graph.renew(obj("unknown"), obj("unknown")) is False
    assert graph.get("uid-x") == item("x", "a", resourceVersion="9")


def test_objects_are_found_by_their_kind_and_by_that_of_an_owner() -> None:
    of_beta = item("y")._replace(
        owners=(
            Owner("uid-p", "v1", "Pod", "p", blocks=False),
            Owner("uid-d", "apps/v1beta1", "Deployment", "d", blocks=False),
        )
    )
    graph = graph_of(item_of(obj("a"), REPLICASETS), item("x", "a", "gone"), of_beta)
    assert graph.of_resource(PODS) == ["uid-x", "uid-y"]
    assert graph.owned_by_kind(REPLICASETS) == ["uid-x"]
    assert graph.owned_by_kind(DEPLOYMENTS) == ["uid-y"]
    assert [owner.name for owner in unknown_owners(graph.get("uid-x"), graph)] == ["gone"]
