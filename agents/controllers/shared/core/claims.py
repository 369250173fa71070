"""Which objects belong to an owner: by reference, by adoption and release; pure.

Source: k8s.io/kubernetes/pkg/controller/controller_ref_manager.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.shared.core.actions import Patch
from podwire.agents.controllers.shared.core.versions import SeenVersions
from podwire.emulator.kube.apimachinery.labels import Selector, SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.client.meta import (
    controller_of,
    is_deleting,
    labels_of,
    owner_reference,
    uid_of,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.store import Lister

# An informer's index of dependents: ``informer.add_index(OWNER_INDEX, by_controller)``.
OWNER_INDEX = "controller"
_ORPHANS = "orphans/"


def by_controller(obj: Object) -> tuple[str, ...]:
    """The uid of the object's controller, or ``orphans/<namespace>``."""
    owner = controller_of(obj)
    return (owner["uid"] if owner is not None else _ORPHANS + namespace_of(obj),)


def owned_by(owner: Mapping[str, Any], lister: Lister) -> list[Object]:
    """The objects whose controller is ``owner``; ``lister`` has the OWNER_INDEX."""
    return lister.by_index(OWNER_INDEX, uid_of(owner))


def candidates(owner: Mapping[str, Any], lister: Lister) -> list[Object]:
    """What ``owner`` may claim: its dependents, and objects in its namespace without an owner."""
    orphans = lister.by_index(OWNER_INDEX, _ORPHANS + namespace_of(owner))
    return owned_by(owner, lister) + orphans


def owner_key(obj: Mapping[str, Any], resource: Resource) -> str | None:
    """``namespace/name`` of the object's controller if that is of a kind, else None."""
    owner = controller_of(obj)
    if owner is None or owner.get("kind") != resource.kind:
        return None
    return f"{namespace_of(obj)}/{owner['name']}"


def adopters(obj: Mapping[str, Any], owners: Lister) -> list[Object]:
    """Those of ``owners`` that would claim an object; none if it has a controller."""
    if controller_of(obj) is not None or is_deleting(obj):
        return []
    labels = labels_of(obj)
    return [
        owner
        for owner in owners.list(namespace_of(obj))
        if (selector := selector_of(owner)) is not None and selector.matches(labels)
    ]


class Claims(NamedTuple):
    """The objects that an owner keeps or adopts, and the patches that adopt and release."""

    mine: list[Object]
    patches: tuple[Patch, ...]


class Standing(NamedTuple):
    """What decides whether an owner claims an object."""

    obj: Object
    is_selected: bool
    is_own: bool
    is_orphan: bool


def selector_of(owner: Mapping[str, Any]) -> Selector | None:
    """The selector of a workload; None for one that is missing, empty or malformed.

    An empty selector would claim all objects of the namespace.  That of a ReplicationController is
    a mapping of labels.
    """
    wanted = owner["spec"].get("selector")
    if isinstance(wanted, dict) and all(isinstance(value, str) for value in wanted.values()):
        wanted = {"matchLabels": wanted}
    try:
        selector = from_label_selector(wanted)
    except SelectorError:
        return None
    return selector if selector is not None and selector.requirements else None


def claim(
    owner: Mapping[str, Any],
    resource: Resource,
    selector: Selector,
    objects: Iterable[Object],
    of: Resource,
    seen: SeenVersions[Standing] | None = None,
) -> Claims:
    """Sort out ``objects`` (kind ``of``): keep, adopt, release or leave alone.

    Orphans that match are adopted; own objects that match no more are released.  An owner that is
    being deleted adopts and releases nothing.  With ``seen``, only changed objects are examined.
    """
    mine: list[Object] = []
    patches: list[Patch] = []
    uid = uid_of(owner)

    def standing(obj: Object) -> Standing:
        controller = controller_of(obj)
        is_own = controller is not None and controller.get("uid") == uid
        return Standing(obj, selector.matches(labels_of(obj)), is_own, controller is None)

    standings = (seen or SeenVersions()).map(standing, objects, (uid, selector))
    for obj, is_selected, is_own, is_orphan in standings:
        if is_own:
            if is_selected:
                mine.append(obj)
            elif not is_deleting(owner):
                patches.append(_release(obj, uid, of))
        elif is_orphan and is_selected and not is_deleting(owner) and not is_deleting(obj):
            mine.append(obj)
            patches.append(_adopt(obj, owner_reference(owner, resource), of))
    return Claims(mine, tuple(patches))


def _adopt(obj: Object, reference: Object, of: Resource) -> Patch:
    owners = [*(obj["metadata"].get("ownerReferences") or ()), reference]
    return _set_owners(obj, owners, of)


def _release(obj: Object, uid: str, of: Resource) -> Patch:
    owners = [o for o in obj["metadata"].get("ownerReferences") or () if o.get("uid") != uid]
    return _set_owners(obj, owners, of)


def _set_owners(obj: Object, owners: list[Object], of: Resource) -> Patch:
    # With the uid, the write fails for a new object with the same name.
    meta = {"uid": uid_of(obj), "ownerReferences": owners}
    if version := obj["metadata"].get("resourceVersion"):
        meta["resourceVersion"] = version
    return Patch.of(of, obj, {"metadata": meta})
