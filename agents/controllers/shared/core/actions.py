"""The actions that reconcilers return; ``ControllerContext`` executes them in order (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import uid_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import PatchKind


class Create(NamedTuple):
    """POST an object; with ``unless_exists``, it is no error if the name exists."""

    resource: Resource
    obj: Object
    unless_exists: bool = False


class Patch(NamedTuple):
    """PATCH an object; a ``metadata.resourceVersion`` in the body makes it conditional."""

    resource: Resource
    namespace: str
    name: str
    body: Any
    subresource: str = ""
    kind: PatchKind = "merge"

    @classmethod
    def of(
        cls, resource: Resource, obj: Mapping[str, Any], body: Any, subresource: str = ""
    ) -> Patch:
        """Return a merge patch for a known object."""
        return cls(resource, namespace_of(obj), name_of(obj), body, subresource)

    @classmethod
    def status(cls, resource: Resource, obj: Mapping[str, Any], status: Object) -> Patch:
        """Return a merge patch for the status of a known object."""
        return cls.of(resource, obj, {"status": status}, "status")


class Delete(NamedTuple):
    """DELETE an object, only with this ``uid`` if given; it is no error if there is none.

    With a ``resource_version``, a changed object is a conflict, so that the plan is made again.
    """

    resource: Resource
    namespace: str
    name: str
    uid: str = ""
    propagation: str = ""
    grace_s: int | None = None
    resource_version: str = ""

    @classmethod
    def of(
        cls,
        resource: Resource,
        obj: Mapping[str, Any],
        propagation: str = "",
        grace_s: int | None = None,
    ) -> Delete:
        """Return the deletion of a known object, which spares a later one of the same name."""
        return cls(resource, namespace_of(obj), name_of(obj), uid_of(obj), propagation, grace_s)


class Emit(NamedTuple):
    """Write an event about an object; it is skipped if an action before it fails."""

    reference: Object
    type: str
    reason: str
    message: str


Action = Create | Patch | Delete | Emit


class Plan(NamedTuple):
    """Actions in order, and seconds until the next reconciliation, None if only after an event."""

    actions: tuple[Action, ...] = ()
    again_s: float | None = None


def soonest(*delays: float | None) -> float | None:
    """The smallest of the delays that are given."""
    return min((d for d in delays if d is not None), default=None)


def replacing(old: Mapping[str, Any] | None, new: Mapping[str, Any]) -> Object:
    """A merge patch that turns ``old`` into ``new`` as a whole: what is missing is removed."""
    old = old or {}
    patch: Object = dict.fromkeys(key for key in old if key not in new)
    for key, value in new.items():
        is_changed_map = isinstance(value, dict) and isinstance(old.get(key), dict)
        patch[key] = replacing(old[key], value) if is_changed_map else value
    return patch
