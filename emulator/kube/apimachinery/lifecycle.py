"""Prepares objects for storage on create and update.

The equivalent of apiserver's registry/rest (create.go, update.go); what differs by kind
is the strategy's (``resources.Strategy``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.names import check_metadata, generate_name
from podwire.emulator.kube.apimachinery.objects import (
    Object,
    copy_json,
    copy_without_nulls,
    dig,
    drop_nulls,
    name_of,
    namespace_of,
    omit_empty_metadata,
    sub,
)
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType

_SERVER_OWNED = ("selfLink", "resourceVersion", "deletionTimestamp", "deletionGracePeriodSeconds")
# The metadata that an update takes from the stored object.
_KEPT_IN_UPDATES = (
    "name",
    "namespace",
    "uid",
    "creationTimestamp",
    "generation",
    "resourceVersion",
)
_OF_DELETIONS = ("deletionTimestamp", "deletionGracePeriodSeconds")


class InvalidObjectError(errors.StatusError):
    """The 422 of an object that has failed validation, with the object as it was completed."""

    def __init__(
        self, resource: ResourceType, new: Object, old: Object | None, found: list[FieldError]
    ) -> None:
        error = errors.invalid(resource.kind, resource.group, name_of(new), found)
        super().__init__(error.code, error.reason, error.message, error.details)
        self.new, self.old, self.found = new, old, found


def _nothing() -> None:
    """Track no fields."""


def _begin(resource: ResourceType, new: Object, old: Object | None) -> None:
    if found := resource.strategy.begin(new, old):
        raise errors.invalid(resource.kind, resource.group, name_of(new), found)


def new_uid(rng: random.Random) -> str:
    """A random (version 4) UUID as text."""
    bits = rng.getrandbits(128)
    bits = bits & ~(0xF << 76) | 4 << 76
    bits = bits & ~(0x3 << 62) | 2 << 62
    text = f"{bits:032x}"
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


def prepare_create(
    resource: ResourceType,
    obj: Object,
    *,
    namespace: str,
    now: float,
    rng: random.Random,
    track: Callable[[], None] = _nothing,
) -> None:
    """Fill a new object in place: names, identity, defaults, first status.

    ``track`` is called once it has the fields that its author owns.  Raises StatusError 400 or 422.
    """
    strategy = resource.strategy
    meta = sub(obj, "metadata")
    drop_nulls(meta if strategy.has_schema or strategy.keeps_nulls else obj)
    # Upstream's store drops what is no revision, such as "v1" in tests of clients.
    version = str(meta.pop("resourceVersion", ""))
    if version.isascii() and version.isdigit() and version.strip("0"):
        raise errors.bad_request("resourceVersion should not be set on objects to be created")
    for key in _SERVER_OWNED:
        meta.pop(key, None)
    if resource.namespaced:
        if meta.get("namespace") not in (None, "", namespace):
            raise errors.other_namespace()
        meta["namespace"] = namespace
    else:
        meta.pop("namespace", None)
    if not meta.get("name") and meta.get("generateName"):
        meta["name"] = generate_name(meta["generateName"], rng)
    meta["uid"] = new_uid(rng)
    meta["creationTimestamp"] = rfc3339(now)
    if strategy.has_generation:
        meta["generation"] = 1
    elif not meta.get("generation"):  # The other kinds keep the client's.
        meta.pop("generation", None)
    obj["kind"], obj["apiVersion"] = resource.kind, resource.group_version
    if resource.subresource("status") is not None and not resource.strategy.has_first_status:
        obj.pop("status", None)
    complete_create(resource, obj, track)


def check_namespace(
    resource: ResourceType, name: str, namespace: str, found: Object | None
) -> None:
    """StatusError if a namespace, ``found`` or not, takes no new object of this name."""
    if found is None:
        raise errors.not_found("namespaces", "", namespace)
    if dig(found, "status", "phase") != "Terminating" or resource.strategy.outlives_namespace:
        return
    why = f"unable to create new content in namespace {namespace} because it is being terminated"
    error = errors.forbidden(resource.plural, resource.group, name, why)
    cause = {
        "reason": "NamespaceTerminating",
        "message": f"namespace {namespace} is being terminated",
        "field": "metadata.namespace",
    }
    raise errors.StatusError(
        error.code, error.reason, error.message, {**(error.details or {}), "causes": [cause]}
    )


def complete_create(
    resource: ResourceType, obj: Object, track: Callable[[], None] = _nothing
) -> None:
    """Complete a new object, which has its identity, in place; StatusError 422."""
    strategy = resource.strategy
    omit_empty_metadata(obj)
    strategy.set_defaults(obj)
    if strategy.has_schema:  # its preparation only prunes
        strategy.prepare_for_create(obj)
        track()
    else:
        track()
        strategy.prepare_for_create(obj)
    # The status of a custom resource is absent at first: its schema may want something in it.
    if resource.subresource("status") is not None and not strategy.has_schema:
        obj.setdefault("status", {})
    _add_missing(obj, strategy.zero_values)
    _begin(resource, obj, None)
    found = _check_metadata(resource, obj)
    found += strategy.validate(obj) + strategy.validate_create(obj)
    if found:
        raise InvalidObjectError(resource, obj, None, found)


def _add_missing(obj: Object, tree: Object | None) -> None:
    for key, value in tree.items() if tree else ():
        if isinstance(value, dict):
            _add_missing(sub(obj, key), value)
        else:
            obj.setdefault(key, value)


def _check_metadata(resource: ResourceType, obj: Object) -> list[FieldError]:
    return check_metadata(
        obj,
        namespaced=resource.namespaced,
        name_check=resource.strategy.validate_name,
        is_builtin=bool(resource.schema) and not resource.strategy.allows_any_finalizer,
    )


def prepare_update(
    resource: ResourceType,
    new: Object,
    old: Object,
    *,
    subresource: str = "",
    is_given: bool = False,
    now: float = 0.0,
) -> Object:
    """Return the object to store when ``old`` is replaced by ``new``.

    ``new`` is of the subresource's kind, or of the resource's own.  The result may share parts with
    ``old``, which is never changed.  ``new`` is copied, unless it ``is_given``: the caller then
    gives up those of its members that are not also those of ``old``.  ``now`` is for the times in a
    status.  Raises StatusError 400, 409 or 422.
    """
    strategy, had = resource.strategy, old["metadata"]
    part = resource.subresource(subresource) if subresource else None
    # As upstream, the parts of a custom resource ignore a patch's uid.
    uid = None if part and strategy.has_schema else dig(new, "metadata", "uid") or None
    if part is not None and part.store is not None and new.get("kind") == part.kind:
        check_preconditions(resource, name_of(old), had, uid=uid)
        _check_version(resource, new, old)
        new, is_given = part.store(new, old), False
        if part.show is None:
            return new
    _check_version(resource, new, old)
    if subresource == "status":
        # The rest stays as it is.
        new = {member: new[member] for member in ("metadata", "status") if member in new}
    out = _with_identity(resource, new, old, is_given=is_given)
    # A view such as ``scale`` has become the whole object by now, and is validated like it.
    is_ordinary = part is None or part.show is not None
    if is_ordinary:
        _prepare_ordinary(resource, out, old)
    elif part is not None and part.store is not None:
        managers = out["metadata"].get("managedFields")
        out = part.store(out, old)
        if managers is not None:
            out["metadata"]["managedFields"] = managers
    else:
        out = _store_status(resource, out, old)
    found = [] if uid in (None, had.get("uid")) else [fe.invalid("metadata.uid", uid, fe.IMMUTABLE)]
    if (meta := out["metadata"]) != had:
        found += _check_metadata(resource, out) + _new_finalizers(meta, had)
        changed = (key for key in _OF_DELETIONS if meta.get(key) != had.get(key))
        found += [fe.invalid(f"metadata.{key}", meta[key], fe.IMMUTABLE) for key in changed]
    if is_ordinary or strategy.has_schema:
        wrong = strategy.validate(out)
        if wrong:
            # An object that an earlier release stored may be invalid today, and must stay usable.
            before = strategy.validate(old)
            found += [error for error in wrong if error not in before]
        found += _immutable(strategy.immutable, out, old)
        found += strategy.validate_update(out, old)
    elif subresource == "status" or out.get("status") is not old.get("status"):
        found += _complete_status(resource, out, old, now)
    if found:
        raise InvalidObjectError(resource, out, old, found)
    return out


def _with_identity(resource: ResourceType, new: Object, old: Object, *, is_given: bool) -> Object:
    """Return a copy of ``new`` with the metadata that only the server writes."""
    keeps_nulls = resource.strategy.has_schema or resource.strategy.keeps_nulls
    copied = copy_json if keeps_nulls else copy_without_nulls
    if is_given:
        out: Object = {k: copied(v) if v is old.get(k) else v for k, v in new.items()}
        if not keeps_nulls:
            drop_nulls(out)
    else:
        out = copied(new)
    meta, had = sub(out, "metadata"), old["metadata"]
    drop_nulls(meta)
    omit_empty_metadata(out)
    out["kind"], out["apiVersion"] = resource.kind, resource.group_version
    meta.pop("selfLink", None)
    if "managedFields" not in meta and "managedFields" in had:
        meta["managedFields"] = copy_json(had["managedFields"])
    for key in _KEPT_IN_UPDATES:
        if key in had:
            meta[key] = had[key]
        else:
            meta.pop(key, None)
    if "deletionTimestamp" in had:
        meta["deletionTimestamp"] = had["deletionTimestamp"]
    if "deletionGracePeriodSeconds" in had:
        meta.setdefault("deletionGracePeriodSeconds", had["deletionGracePeriodSeconds"])
    return out


def _prepare_ordinary(resource: ResourceType, new: Object, old: Object) -> None:
    """Complete an update of the object itself in place; it cannot change a separate status."""
    strategy = resource.strategy
    if resource.subresource("status") is not None:
        if "status" in old:
            new["status"] = copy_json(old["status"])
        else:
            new.pop("status", None)
    strategy.prepare_for_update(new, old)
    strategy.set_defaults(new)
    _add_missing(new, strategy.zero_values)
    _begin(resource, new, old)
    if strategy.has_generation and _intent(resource, new) != _intent(resource, old):
        new["metadata"]["generation"] = (old["metadata"].get("generation") or 0) + 1


def check_identity(resource: ResourceType, obj: Object, namespace: str, name: str) -> None:
    """Raise StatusError 400 if a request's body names another object than its path."""
    if resource.namespaced and namespace_of(obj) not in ("", namespace):
        raise errors.other_namespace()
    if name_of(obj) != name:
        raise errors.other_name(name_of(obj), name)


def check_preconditions(
    resource: ResourceType,
    name: str,
    metadata: Object,
    *,
    uid: str | None,
    resource_version: str | None = None,
) -> None:
    """Raise StatusError 409 if a request is for another object or version than the stored one."""
    for what, wanted, stored in (
        ("UID", uid, metadata.get("uid", "")),
        ("ResourceVersion", resource_version, metadata.get("resourceVersion", "")),
    ):
        if wanted is not None and wanted != stored:
            why = f"{what} in precondition: {wanted}, {what} in object meta: {stored}"
            raise errors.conflict(
                resource.plural, resource.group, name, f"Precondition failed: {why}"
            )


def _check_version(resource: ResourceType, new: Object, old: Object) -> None:
    """Raise StatusError 409 if an update was made for another version than ``old``."""
    version = dig(new, "metadata", "resourceVersion")
    if version not in (None, "", "0", old["metadata"].get("resourceVersion")):
        raise errors.conflict(resource.plural, resource.group, name_of(old), errors.MODIFIED)


def _new_finalizers(meta: Object, had: Object) -> list[FieldError]:
    """Return an error if an update adds a finalizer to an object that is being deleted."""
    known = had.get("finalizers") or []
    extra = sorted(f for f in meta.get("finalizers") or [] if f not in known)
    if not extra or not had.get("deletionTimestamp"):
        return []
    text = (
        "no new finalizers can be added if the object is being deleted, found new finalizers "
        f"{string_list(extra)}"
    )
    return [fe.forbidden("metadata.finalizers", text)]


def _immutable(fields: Iterable[Immutable], new: Object, old: Object) -> list[FieldError]:
    out: list[FieldError] = []
    for field, printed in fields:
        value = dig(new, *field.split("."))
        if value != dig(old, *field.split(".")):
            out.append(fe.invalid(field, printed(value), fe.IMMUTABLE))
    return out


def _intent(resource: ResourceType, obj: Object) -> Object:
    """Return the parts whose change raises the generation; a status subresource is not one."""
    left_out = ["metadata", "kind", "apiVersion"]
    if resource.subresource("status") is not None:
        left_out.append("status")
    intent = {k: v for k, v in obj.items() if k not in left_out}
    if resource.strategy.counts_annotations:
        intent["metadata"] = {"annotations": dig(obj, "metadata", "annotations") or {}}
    return intent


def _store_status(resource: ResourceType, new: Object, old: Object) -> Object:
    """``old`` with the status of ``new``; of a built-in kind, they share the other fields."""
    out: Object = {**old, "metadata": {**old["metadata"]}}
    if not resource.schema:
        out = copy_json(old)
    if "status" in new:
        out["status"] = new["status"]
    else:
        out.pop("status", None)
    for key in (*resource.strategy.status_metadata, "managedFields"):
        if key in new["metadata"]:
            out["metadata"][key] = new["metadata"][key]
        else:
            out["metadata"].pop(key, None)
    if resource.strategy.has_schema:
        resource.strategy.prepare_for_update(out, old)
        resource.strategy.set_defaults(out)
    return out


def _complete_status(
    resource: ResourceType, new: Object, old: Object, now: float
) -> list[FieldError]:
    """Complete a written status in place, and return its errors."""
    strategy = resource.strategy
    if resource.schema or "status" in new or strategy.zero_values:
        _add_missing(sub(new, "status"), dig(strategy.zero_values, "status"))
    strategy.prepare_status(new, old, now)
    if wrong := strategy.validate_status(new, old):
        # As in an ordinary update, an invalid stored object must stay usable.
        before = strategy.validate_status(old, old) if "status" in old else []
        return [error for error in wrong if error not in before]
    return []
