"""Server-side apply, and the ownership of fields that it relies on.

Several clients write one object.  A field that a manifest lacks may be one that its author has
removed, or one that another client has set.  So the object records which manager owns each field:

    write                          replicas   owner
    A applies replicas: 2          2          A
    B updates replicas to 5        5          B
    A applies replicas: 2          5          B      409 Conflict, unless A forces it
    A applies without replicas     5          B      it would be removed if only A owned it

An Update takes over what it changed.  An Apply owns what its manifest names, releases what the
manifest no longer names (and removes it unless it has another owner), and conflicts where it would
change what another manager owns.

Source: structured-merge-diff's merge.Updater, and apimachinery/pkg/util/managedfields.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.objects import (
    Object,
    copy_json,
    dig,
    drop_nulls,
    name_of,
    namespace_of,
)
from podwire.emulator.kube.apimachinery.patch import fieldset, lastapplied, managers, typed
from podwire.emulator.kube.apimachinery.patch.fieldset import SELF, Fields, difference, union
from podwire.emulator.kube.apimachinery.patch.fieldtypes import misfit, refused_nulls, type_of
from podwire.emulator.kube.apimachinery.patch.managers import Manager, Managers
from podwire.emulator.kube.apimachinery.schema.shapes import ROOT
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request, invalid

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.patch.fieldtypes import FieldType
    from podwire.emulator.kube.apimachinery.resources import ResourceType
    from podwire.emulator.kube.apimachinery.shapes import Shapes

__all__ = ["Manager", "apply", "clean_manifest", "record_update"]

# The manager of what an object had before anybody's writes were recorded.
BEFORE_FIRST_APPLY: Final = "before-first-apply"
# Metadata without an owner: the identity, and what the server writes.
_UNOWNED: Final = frozenset((
    "name", "namespace", "creationTimestamp", "selfLink", "uid", "generation", "managedFields",
    "resourceVersion", "deletionTimestamp", "deletionGracePeriodSeconds",
))  # fmt: skip


def _ownable(fields: Fields, resource: ResourceType, subresource: str) -> Fields:
    """Return the fields of a set that a write to a subresource can own."""
    ignored = {SELF, "f:kind", "f:apiVersion"}
    metadata = fields.get("f:metadata", {})
    metadata = {k: v for k, v in metadata.items() if k != SELF and k[2:] not in _UNOWNED}
    if subresource in ("status", "approval"):
        ignored.add("f:spec")
        if resource.schema not in ("", ROOT):
            metadata = {
                k: v for k, v in metadata.items() if k[2:] in resource.strategy.status_metadata
            }
    elif "f:status" in fields and resource.subresource("status") is not None:
        ignored.add("f:status")
    out = {key: node for key, node in fields.items() if key not in ignored}
    fieldset.put(out, "f:metadata", metadata)
    return _without(out, resource.strategy.unowned.get(subresource, ()))


def _without(fields: Fields, path: tuple[str, ...]) -> Fields:
    """Return a set without a field and its members."""
    if not path or (key := f"f:{path[0]}") not in fields:
        return fields
    out = dict(fields)
    fieldset.put(out, key, _without(fields[key], path[1:]) if path[1:] else {})
    return out


def _taken_over(
    resource: ResourceType, live: Object, type_: FieldType, now: str, *subresources: str
) -> Managers:
    """Return entries that give all fields of an untracked object to ``BEFORE_FIRST_APPLY``."""
    everything, _ = typed.compare({}, live, type_)
    out: Managers = {}
    for subresource in subresources:
        manager = Manager(BEFORE_FIRST_APPLY, "Update", resource.group_version, subresource)
        if fields := _ownable(everything, resource, subresource):
            out[manager] = managers.entry(manager, fields, now)
    return out


def record_update(
    resource: ResourceType,
    old: Object | None,
    new: Object,
    manager: Manager,
    now: str,
    shapes: Shapes,
) -> None:
    """Note in ``new`` who changed what against ``old`` (None: who created it)."""
    type_ = type_of(resource.schema, shapes)
    # A client can replace the entries by sending others, or reset them with an empty entry.
    given = None if manager.subresource else new["metadata"].get("managedFields")
    owners = managers.stored(old)
    # The metadata of a custom resource loses an empty list when it is decoded.
    is_reset = given == [{}] or (given == [] and not resource.strategy.has_schema)
    if is_reset:
        owners = {}
    elif given and given != dig(old, "metadata", "managedFields"):
        owners = managers.sent(given) or owners
    if old is not None and not owners and not is_reset:
        # Upstream has recorded who wrote these fields, unlike our own programs.
        owners = _taken_over(resource, old, type_, now, "")
        if owners and resource.subresource("status") is not None:
            status = {"status": old.get("status", {})}
            owners |= _taken_over(resource, status, type_, now, "status")
    if owners or old is None:
        # What has no owner needs no comparison.
        before = old or {"metadata": {k: v for k, v in new["metadata"].items() if k in _UNOWNED}}
        changed, removed = typed.compare(before, new, type_)
        changed = _ownable(changed, resource, manager.subresource)
        if manager.subresource == "scale":
            # A Scale knows only the owners of its count, so a count without an owner gets none.
            removed = union(changed, removed)
            changed = changed if _is_nonzero(changed, new) and _has_owner(changed, owners) else {}
        own = managers.fields_of(owners, manager)
        managers.release(owners, union(changed, removed))
        if changed:
            fields = union(difference(own, removed), changed)
            owners[manager] = managers.entry(manager, fields, _time(manager, now))
        managers.cap(owners)
    managers.write(new, owners)


def _is_nonzero(count: Fields, obj: Object) -> bool:
    """Return whether the replica count is not 0; a Scale omits 0, which then has no owner."""
    return any(dig(obj, *(key[2:] for key in path)) for path in fieldset.paths(count))


def _has_owner(fields: Fields, owners: Managers) -> bool:
    return any(fieldset.intersection(fields, managers.fields_of(owners, m)) for m in owners)


def _time(manager: Manager, now: str) -> str | None:
    """Return the time of a new entry, which upstream loses between a Scale and its parent."""
    return None if manager.subresource == "scale" else now


def apply(
    resource: ResourceType,
    live: Object | None,
    manifest: Object,
    manager: Manager,
    now: str,
    shapes: Shapes,
    *,
    force: bool,
) -> Object:
    """Return the object after a server-side apply.  StatusError 400, or 409 for conflicts."""
    type_, subresource = type_of(resource.schema, shapes), manager.subresource
    _check_manifest(resource, manifest, type_)
    live = live or {}
    part = "" if subresource == "scale" else subresource
    owners = managers.stored(live) or _taken_over(resource, live, type_, now, part)
    named = typed.applied_fields(manifest, type_)
    wanted = _ownable(named, resource, subresource)
    if subresource == "scale" and _is_nonzero(wanted, live) and not _has_owner(wanted, owners):
        first = Manager(BEFORE_FIRST_APPLY, "Update", resource.group_version, subresource)
        owners[first] = managers.entry(first, wanted, None)
    previous = owners.pop(manager.identity(), {})
    others = {**owners}
    merged = typed.merge(live, manifest, type_)
    # The manifest has dropped fields, which go unless another manager owns them.
    if difference(last := previous.get("fieldsV1", {}), wanted):
        owned = wanted
        for raw in owners.values():
            owned = union(owned, raw["fieldsV1"])
        merged = _pruned(merged, last, owned, type_)
    # Upstream would not have stored these empty values, so the apply adds them.
    omitted = fieldset.intersection(typed.omitted_fields(live, type_), named)
    if owners:
        changed, removed = typed.compare(live, merged, type_, is_applied=True)
        changed = _ownable(union(changed, omitted), resource, subresource)
        if not force:
            _check_conflicts(resource, live, changed, owners, manager, type_)
        managers.release(owners, union(changed, _ownable(removed, resource, subresource)))
    out = _decoded(resource, merged, shapes)
    if resource.schema == ROOT:
        _check_nulls(resource, live, out, subresource, type_)
    if manager.name == lastapplied.KUBECTL:
        lastapplied.follow(out, manifest)
    # A repeated apply keeps its time, so that the object stays equal and is not written.
    is_same = (merged == live and not omitted) or (
        wanted == last and owners == others and _has_no_effect(resource, live, out, manager, type_)
    )
    time = previous.get("time") if is_same else _time(manager, now)
    owners[manager.identity()] = managers.entry(manager, wanted, time)
    managers.write(out, copy_json(owners))
    return out


def _check_manifest(resource: ResourceType, manifest: Object, type_: FieldType) -> None:
    version, kind = manifest.get("apiVersion") or "", manifest.get("kind") or ""
    named = f"{'' if '/' in str(version) else '/'}{version}, Kind={kind}"
    if (version, kind) != (resource.group_version, resource.kind):
        raise bad_request(f"invalid object type: {named}")
    if problem := misfit(manifest, type_):
        what = f"{namespace_of(manifest)}/{name_of(manifest)}; {named}"
        raise bad_request(f"failed to create typed patch object ({what}): {problem}")


def _pruned(merged: Object, last: Fields, owned: Fields, type_: FieldType) -> Object:
    """Remove what the applier had and nobody owns now, with the unowned fields inside it."""

    def fields_of(obj: Object) -> Fields:
        return typed.with_holders(typed.applied_fields(obj, type_), type_)

    def missing_without(fields: Fields) -> Fields:
        return difference(present, fields_of(typed.remove(merged, fields, type_)))

    present, last = fields_of(merged), typed.with_holders(last, type_)
    # The name keeps the metadata alive.
    last = difference(last, {"f:metadata": {}})
    unowned = difference(missing_without(last), typed.with_holders(owned, type_))
    out: Object = typed.remove(merged, fieldset.intersection(missing_without(unowned), last), type_)
    return out


def _decoded(resource: ResourceType, merged: Object, shapes: Shapes) -> Object:
    """Return a copy as the server decodes any other body, such as with canonical quantities."""
    out: Object = copy_json(merged)
    try:
        strict.check(out, "" if resource.schema == ROOT else resource.schema, shapes, strict=False)
    except strict.DecodeError as error:
        raise bad_request(f"failed to convert new typed object to object: {error}") from None
    return out


def _check_nulls(
    resource: ResourceType, live: Object, out: Object, subresource: str, type_: FieldType
) -> None:
    """Refuse the nulls of a custom resource, which only other writes prune.

    They also replace a map or a list whose last field the applier has released.
    """
    # An absent status counts as null, and what is unchanged is not validated.
    changed = (key for key in out if key != "status" or out[key] != live.get(key))
    parts = _ownable({f"f:{key}": {} for key in changed}, resource, subresource)
    written = {key: value for key, value in out.items() if f"f:{key}" in parts}
    if found := [*refused_nulls(written, type_, "")]:
        raise invalid(resource.kind, resource.group, name_of(out), found)


def _has_no_effect(
    resource: ResourceType, live: Object, out: Object, manager: Manager, type_: FieldType
) -> bool:
    """Return whether defaults restore the stored object.

    The entry then keeps its time, because a write would wake the applier again.
    """
    strategy, new = resource.strategy, copy_json(out)
    drop_nulls(new["metadata"] if strategy.has_schema or strategy.keeps_nulls else new)
    strategy.prepare_for_update(new, live)
    strategy.set_defaults(new)
    strategy.begin(new, live)
    changed, removed = typed.compare(live, new, type_)
    return not _ownable(union(changed, removed), resource, manager.subresource)


def _check_conflicts(
    resource: ResourceType,
    live: Object,
    changed: Fields,
    owners: Managers,
    manager: Manager,
    type_: FieldType,
) -> None:
    """Raise StatusError 409 if an apply changes fields that other managers own."""
    # kubectl may take over the fields of its own client-side apply.
    if manager.name == lastapplied.KUBECTL and _has_owner(changed, owners):
        changed = difference(changed, lastapplied.client_side_fields(resource, live, type_))
    conflicts = {
        owner: [fieldset.text(path) for path in fieldset.paths(both)]
        for owner in sorted(owners)
        if (both := fieldset.intersection(changed, owners[owner]["fieldsV1"]))
    }
    if manager.subresource == "scale":
        conflicts = {
            m._replace(api_version="autoscaling/v1"): [".spec.replicas"] for m in conflicts
        }
    causes = [
        {"reason": "FieldManagerConflict", "message": f"conflict with {m.shown()}", "field": path}
        for m, paths in conflicts.items()
        for path in paths
    ]
    if not causes:
        return
    if len(causes) == 1:
        message = f"Apply failed with 1 conflict: {causes[0]['message']}: {causes[0]['field']}"
    else:
        message = f"Apply failed with {len(causes)} conflicts: " + "\n".join(
            "\n- ".join((f"conflicts with {m.shown()}:", *paths)) for m, paths in conflicts.items()
        )
    raise StatusError(409, "Conflict", message, {"causes": causes})


def clean_manifest(manifest: Object) -> Object:
    """Return a manifest with ``metadata``; StatusError 400 if it contains managedFields."""
    if dig(manifest, "metadata", "managedFields") is not None:
        raise bad_request("metadata.managedFields must be nil")
    metadata = manifest.get("metadata") or {}
    if not isinstance(metadata, dict):
        raise bad_request("metadata must be an object")
    return {**manifest, "metadata": metadata}
