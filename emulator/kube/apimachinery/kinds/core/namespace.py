"""Namespace (pkg/registry/core/namespace)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of, text_at
from podwire.emulator.kube.apimachinery.names import (
    dns1123_label,
    qualified_name,
    standard_finalizer,
)
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, sub
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy, Subresource

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _add_name_label(obj: Object, _: Object | None = None) -> list[FieldError]:
    if name := name_of(obj):
        sub(obj["metadata"], "labels")["kubernetes.io/metadata.name"] = name
    return []


def _set_defaults(obj: Object) -> None:
    """Add the name label as a default, which the author owns, unless the name is generated."""
    if not dig(obj, "metadata", "generateName"):
        _add_name_label(obj)


def _prepare_for_create(obj: Object) -> None:
    if "kubernetes" not in (finalizers := items(obj, "spec", "finalizers")):
        sub(obj, "spec")["finalizers"] = [*finalizers, "kubernetes"]
    obj["status"] = {"phase": "Active"}


def _spec_of(obj: Object) -> Object:
    finalizers = items(obj, "spec", "finalizers")
    return {"finalizers": finalizers} if finalizers else {}


def _prepare_for_update(new: Object, old: Object) -> None:
    new["spec"] = _spec_of(old)


def _validate(obj: Object) -> list[FieldError]:
    return [
        fe.invalid(f"spec.finalizers[{i}]", name, text)
        for i, name in enumerate(items(obj, "spec", "finalizers"))
        for text in qualified_name(name) + standard_finalizer(name)
    ]


def _finalize(new: Object, old: Object) -> Object:
    """``/finalize`` writes everything but the status, including ``spec.finalizers``."""
    out = {**new, "spec": _spec_of(new), "status": old["status"]}
    kept = items(old, "spec", "finalizers")
    if found := [error for error in _validate(out) if error.value not in kept]:
        raise errors.invalid(KIND.kind, KIND.group, name_of(old), found)
    _add_name_label(out)
    return out


def _prepare_for_delete(obj: Object) -> None:
    obj["metadata"].pop("deletionGracePeriodSeconds", None)
    sub(obj, "status")["phase"] = "Terminating"


def _prepare_status(new: Object, _old: Object, _now: float) -> None:
    _add_name_label(new)
    new["status"]["phase"] = new["status"].get("phase") or "Active"


def _validate_status(new: Object, _: Object) -> list[FieldError]:
    phase, is_deleted = new["status"].get("phase"), "deletionTimestamp" in new["metadata"]
    if phase == (wanted := "Terminating" if is_deleted else "Active"):
        return []
    text = f"may only be '{wanted}' if `deletionTimestamp` is {'not ' * is_deleted}empty"
    return [fe.invalid("status.Phase", phase, text)]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Namespace",
    plural="namespaces",
    namespaced=False,
    short_names=("ns",),
    verbs=("create", "delete", "get", "list", "patch", "update", "watch"),
    subresources=(Subresource("finalize", ("update",), store=_finalize), STATUS),
    schema="core.v1.Namespace",
    printer=printer_of(
        NAME, Column("Status", "The status of the namespace", cell=text_at("status", "phase")), AGE
    ),
    strategy=Strategy(
        validate_name=dns1123_label,
        set_defaults=_set_defaults,
        begin=_add_name_label,
        prepare_for_create=_prepare_for_create,
        prepare_for_update=_prepare_for_update,
        prepare_for_delete=_prepare_for_delete,
        has_spec_finalizers=True,
        immortal=("default", "kube-system", "kube-public"),
        selectable_fields=lambda obj: {"status.phase": dig(obj, "status", "phase")},
        prepare_status=_prepare_status,
        validate_status=_validate_status,
        validate=_validate,
    ),
)
