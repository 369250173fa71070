"""Validation of claim specs (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.amounts import check_amounts
from podwire.emulator.kube.apimachinery.kinds.core.accessmodes import ACCESS_MODES, VOLUME_MODES
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def validate_claim_spec(spec: Object, field: str) -> list[FieldError]:
    """``spec`` of a PersistentVolumeClaim, or of a template for one."""
    out: list[FieldError] = []
    modes = items(spec, "accessModes")
    if not modes:
        out.append(fe.required(f"{field}.accessModes", "at least 1 access mode is required"))
    out += [
        fe.not_supported(f"{field}.accessModes", mode, ACCESS_MODES)
        for mode in modes
        if mode not in ACCESS_MODES
    ]
    if "ReadWriteOncePod" in modes and len(modes) > 1:
        text = "may not use ReadWriteOncePod with other access modes"
        out.append(fe.forbidden(f"{field}.accessModes", text))
    out += validate_label_selector(spec.get("selector") or {}, f"{field}.selector")
    requests, where = dig(spec, "resources", "requests") or {}, f"{field}.resources[storage]"
    wrong = check_amounts(requests, f"{field}.resources.requests")
    if "storage" not in requests:
        out.append(fe.required(where))
    elif not wrong and parse(requests["storage"]) <= 0:
        out.append(fe.invalid(where, requests["storage"], "must be greater than zero"))
    out += wrong
    if spec.get("storageClassName"):
        out += fe.checked(f"{field}.storageClassName", spec["storageClassName"], dns1123_subdomain)
    out += fe.optional_one_of(f"{field}.volumeMode", spec.get("volumeMode"), VOLUME_MODES)
    source = spec.get("dataSource")
    if source is not None:
        where = f"{field}.dataSource"
        out += [fe.required(f"{where}.{key}") for key in ("name", "kind") if not source.get(key)]
        if not source.get("apiGroup") and source.get("kind") != "PersistentVolumeClaim":
            text = "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
            out.append(fe.invalid(where, source.get("kind") or "", text))
    return out
