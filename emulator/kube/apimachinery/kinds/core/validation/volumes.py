"""Validation of PersistentVolumes (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.core.accessmodes import ACCESS_MODES, VOLUME_MODES
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain, no_backsteps
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

RECLAIM_POLICIES: Final = ("Delete", "Recycle", "Retain")
# Everything else in a volume's spec is its source.
_NO_SOURCES: Final = (
    "accessModes", "capacity", "claimRef", "mountOptions", "nodeAffinity",
    "persistentVolumeReclaimPolicy", "storageClassName", "volumeAttributesClassName", "volumeMode",
)  # fmt: skip


def volume_sources(spec: Object) -> Object:
    """What the volume is: ``hostPath``, ``nfs``, ``csi`` and the like."""
    return {k: v for k, v in spec.items() if k not in _NO_SOURCES and v is not None}


def validate_volume(obj: Object) -> list[FieldError]:
    """A PersistentVolume after defaulting."""
    spec, out = obj.get("spec") or {}, []
    modes, policy = items(spec, "accessModes"), spec.get("persistentVolumeReclaimPolicy")
    if not modes:
        out.append(fe.required("spec.accessModes"))
    out += [
        fe.not_supported("spec.accessModes", mode, ACCESS_MODES)
        for mode in modes
        if mode not in ACCESS_MODES
    ]
    if "ReadWriteOncePod" in modes and len(modes) > 1:
        text = "may not use ReadWriteOncePod with other access modes"
        out.append(fe.forbidden("spec.accessModes", text))
    out += _validate_capacity(spec.get("capacity") or {})
    out += fe.one_of("spec.persistentVolumeReclaimPolicy", policy, RECLAIM_POLICIES)
    out += _validate_source(spec)
    if policy == "Recycle" and posixpath.normpath(dig(spec, "hostPath", "path") or "-") == "/":
        text = "may not be 'recycle' for a hostPath mount of '/'"
        out.append(fe.forbidden("spec.persistentVolumeReclaimPolicy", text))
    if spec.get("storageClassName"):
        out += fe.checked("spec.storageClassName", spec["storageClassName"], dns1123_subdomain)
    out += fe.one_of("spec.volumeMode", spec.get("volumeMode"), VOLUME_MODES)
    return out


def _validate_capacity(capacity: Object) -> list[FieldError]:
    where, out = "spec.capacity", []
    if not capacity:
        out.append(fe.required(where))
    if list(capacity) != ["storage"]:
        shown = fe.Text("core.ResourceList{...}" if capacity else "core.ResourceList(nil)")
        out.append(fe.not_supported(where, shown, ("storage",)))
    return out + [
        fe.invalid(f"{where}[{name}]", amount, "must be greater than zero")
        for name, amount in capacity.items()
        if parse(amount) <= 0
    ]


def _validate_source(spec: Object) -> list[FieldError]:
    sources = volume_sources(spec)
    if not sources:
        return [fe.required("spec", "must specify a volume type")]
    out = [
        fe.forbidden(f"spec.{kind}", "may not specify more than 1 volume type")
        for kind in list(sources)[1:]
    ]
    for kind in ("hostPath", "local"):
        if kind in sources:
            path = sources[kind].get("path") or ""
            if not path:
                out.append(fe.required(f"spec.{kind}.path"))
            out += fe.checked(f"spec.{kind}.path", path, no_backsteps)
    for key in ("server", "path") if "nfs" in sources else ():
        if not sources["nfs"].get(key):
            out.append(fe.required(f"spec.nfs.{key}"))
    for key in ("driver", "volumeHandle") if "csi" in sources else ():
        if not sources["csi"].get(key):
            out.append(fe.required(f"spec.csi.{key}"))
    if "local" in sources and not dig(spec, "nodeAffinity", "required"):
        out.append(fe.required("spec.nodeAffinity", "Local volume requires node affinity"))
    return out


def validate_volume_update(new: Object, old: Object) -> list[FieldError]:
    """What a volume is stays."""
    out: list[FieldError] = []
    if volume_sources(new.get("spec") or {}) != volume_sources(old.get("spec") or {}):
        text = "spec.persistentvolumesource is immutable after creation"
        out.append(fe.forbidden("spec.persistentvolumesource", text))
    return out
