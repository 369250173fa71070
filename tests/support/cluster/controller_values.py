"""Builds the objects that the controllers' pure cores take, and reads their plans."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.shared.core.actions import Emit

if TYPE_CHECKING:
    from collections.abc import Iterable

Object = dict[str, Any]

# 2027-01-15T08:00:00Z, a full hour.
NOW = 1_800_000_000.0
TEMPLATE: Object = {
    "metadata": {"labels": {"app": "web"}},
    "spec": {"containers": [{"name": "app", "image": "nginx"}]},
}


def stamp(offset_s: float = 0) -> str:
    """Return the API's form of a time that is relative to ``NOW``."""
    return datetime.fromtimestamp(NOW + offset_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def obj(
    name: str = "web",
    *,
    spec: Object | None = None,
    status: Object | None = None,
    deleting: bool = False,
    created: float = -1000,
    **metadata: Any,
) -> Object:
    """Return an object in the namespace ``shop``, with the uid ``uid-NAME`` and the version 7."""
    metadata = {
        "name": name,
        "namespace": "shop",
        "uid": f"uid-{name}",
        "resourceVersion": "7",
        "creationTimestamp": stamp(created),
        **metadata,
    }
    if deleting:
        metadata["deletionTimestamp"] = stamp()
    result = {"metadata": metadata, "spec": spec or {}}
    if status is not None:
        result["status"] = status
    return result


def condition(type_: str, status: str = "True", since: float = -500, **fields: Any) -> Object:
    return {"type": type_, "status": status, "lastTransitionTime": stamp(since), **fields}


def pod(
    name: str = "pod",
    *,
    phase: str = "Running",
    ready: bool = True,
    since: float = -500,
    node: str = "n1",
    spec: Object | None = None,
    status: Object | None = None,
    **metadata: Any,
) -> Object:
    """Return a pod, whose condition Ready has had its status ``since`` a time relative to now."""
    is_ready = ready and phase == "Running"
    status = {
        "phase": phase,
        "conditions": [condition("Ready", str(is_ready), since)],
        **(status or {}),
    }
    placement = {"nodeName": node} if node else {}
    return obj(name, spec=placement | (spec or {}), status=status, **metadata)


def controller_reference(name: str = "web", kind: str = "ReplicaSet") -> Object:
    """Return the reference with which an object of the API group ``apps`` controls another."""
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "name": name,
        "uid": f"uid-{name}",
        "controller": True,
        "blockOwnerDeletion": True,
    }


def names(objects: Iterable[Object]) -> list[str]:
    return [each["metadata"]["name"] for each in objects]


def events(plan: Any) -> list[tuple[str, str, str]]:
    """Return the type, the reason and the message of each event of a plan."""
    return [
        (action.type, action.reason, action.message)
        for action in plan.actions
        if isinstance(action, Emit)
    ]


def writes(plan: Any) -> list[Any]:
    """Return the actions of a plan that are not events."""
    return [action for action in plan.actions if not isinstance(action, Emit)]
