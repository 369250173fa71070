"""Validation of a container's environment (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_ENV_SOURCES: Final = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef")
_ENV_NAME: Final = r"[\x20-\x3c\x3e-\x7e]+"
ENV_FIELDS: Final = (
    "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName",
    "spec.serviceAccountName", "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs",
)  # fmt: skip
VOLUME_FIELDS: Final = (
    "metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace",
    "metadata.uid",
)  # fmt: skip
_KEYED_FIELD: Final = r"metadata\.(labels|annotations)\['.+'\]"
_RESOURCES: Final = (
    "limits.cpu", "limits.ephemeral-storage", "limits.memory",
    "requests.cpu", "requests.ephemeral-storage", "requests.memory",
)  # fmt: skip
_MANY_SOURCES = "may not have more than one field specified at a time"


def validate_env(entries: list[Object], field: str) -> list[FieldError]:
    """``env`` of a container."""
    out: list[FieldError] = []
    for i, entry in enumerate(entries):
        where, name = f"{field}[{i}]", entry.get("name")
        if not name:
            out.append(fe.required(f"{where}.name"))
        elif not re.fullmatch(_ENV_NAME, name):
            text = (
                "a valid environment variable name must consist only of printable ASCII "
                "characters other than '='"
            )
            out.append(fe.invalid(f"{where}.name", name, text))
        if "valueFrom" in entry:
            out += _validate_source(entry, f"{where}.valueFrom")
    return out


def _validate_source(entry: Object, where: str) -> list[FieldError]:
    source = entry.get("valueFrom") or {}
    given = [kind for kind in _ENV_SOURCES if source.get(kind) is not None]
    if entry.get("value") and given:
        return [fe.invalid(where, "", "may not be specified when `value` is not empty")]
    if not given:
        text = (
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or "
            "`secretKeyRef`"
        )
        return [fe.invalid(where, "", text)]
    if len(given) > 1:
        return [fe.invalid(where, "", _MANY_SOURCES)]
    (kind,) = given
    reference, at = source[kind], f"{where}.{kind}"
    if kind == "fieldRef":
        return validate_field_reference(reference, at, ENV_FIELDS)
    if kind == "resourceFieldRef":
        return validate_resource_reference(reference, at)
    return [fe.required(f"{at}.{key}") for key in ("name", "key") if not reference.get(key)]


def validate_env_from(entries: list[Object], field: str) -> list[FieldError]:
    """``envFrom`` of a container."""
    out: list[FieldError] = []
    for i, entry in enumerate(entries):
        where = f"{field}[{i}]"
        given = [kind for kind in ("configMapRef", "secretRef") if entry.get(kind) is not None]
        if not given:
            text = "must specify one of: `configMapRef` or `secretRef`"
            out.append(fe.invalid(where, "", text))
        elif len(given) > 1:
            out.append(fe.invalid(where, "", _MANY_SOURCES))
        elif not entry[given[0]].get("name"):
            out.append(fe.required(f"{where}.{given[0]}.name"))
    return out


def validate_field_reference(
    reference: Object, at: str, known: tuple[str, ...]
) -> list[FieldError]:
    """A ``fieldRef``: a path out of ``known``, or one label or annotation."""
    path = reference.get("fieldPath")
    if not path:
        return [fe.required(f"{at}.fieldPath")]
    if path in known or re.fullmatch(_KEYED_FIELD, path):
        return []
    if path in ENV_FIELDS or path in VOLUME_FIELDS:
        return [fe.not_supported(f"{at}.fieldPath", path, known)]
    text = f"error converting fieldPath: field label not supported: {path}"
    return [fe.invalid(f"{at}.fieldPath", path, text)]


def validate_resource_reference(reference: Object, at: str) -> list[FieldError]:
    """A ``resourceFieldRef``."""
    name = reference.get("resource")
    if not name:
        return [fe.required(f"{at}.resource")]
    if name in _RESOURCES or name.partition(".")[2].startswith("hugepages-"):
        return []
    return [fe.not_supported(f"{at}.resource", name, _RESOURCES)]
