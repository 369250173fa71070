"""Namespace (pkg/registry/core/namespace)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of, text_at
from podwire.emulator.kube.apimachinery.names import dns1123_label
from podwire.emulator.kube.apimachinery.objects import dig, items, sub
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy, Subresource

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    meta = sub(obj, "metadata")
    if meta.get("name"):
        sub(meta, "labels")["kubernetes.io/metadata.name"] = meta["name"]


def _prepare_for_create(obj: Object) -> None:
    sub(obj, "spec").setdefault("finalizers", ["kubernetes"])
    obj["status"] = {"phase": "Active"}


def _prepare_for_update(new: Object, old: Object) -> None:
    sub(new, "spec")["finalizers"] = items(old, "spec", "finalizers")


def _finalize(new: Object, old: Object) -> Object:
    """``/finalize`` writes everything but the status, including ``spec.finalizers``."""
    out = {**new, "spec": {"finalizers": items(new, "spec", "finalizers")}, "status": old["status"]}
    _set_defaults(out)
    return out


def _prepare_for_delete(obj: Object) -> None:
    obj["metadata"].pop("deletionGracePeriodSeconds", None)
    sub(obj, "status")["phase"] = "Terminating"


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
        prepare_for_create=_prepare_for_create,
        prepare_for_update=_prepare_for_update,
        prepare_for_delete=_prepare_for_delete,
        has_spec_finalizers=True,
        immortal=("default", "kube-system", "kube-public"),
        selectable_fields=lambda obj: {"status.phase": dig(obj, "status", "phase")},
    ),
)
