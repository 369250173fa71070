"""Validation of LimitRanges (pkg/apis/core/validation/validation.go, ValidateLimitRange)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.amounts import check_amounts
from podwire.emulator.kube.apimachinery.kinds.resourcenames import (
    can_overcommit,
    check_container_name,
    check_name,
)
from podwire.emulator.kube.apimachinery.names import qualified_name
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_TYPES: Final = ("Container", "PersistentVolumeClaim", "Pod")
_RATIO: Final = "maxLimitRequestRatio"
_AMOUNTS: Final = ("max", "min", "default", "defaultRequest", _RATIO)
# Which must not be above which; the field that is blamed, and the words.
_ORDER: Final = (
    ("min", "max", "min", "min value {} is greater than max value {}"),
    ("min", "defaultRequest", "defaultRequest",
     "min value {} is greater than default request value {}"),
    ("defaultRequest", "max", "defaultRequest",
     "default request value {} is greater than max value {}"),
    ("defaultRequest", "default", "defaultRequest",
     "default request value {} is greater than default limit value {}"),
    ("min", "default", "default", "min value {} is greater than default value {}"),
    ("default", "max", "default", "default value {} is greater than max value {}"),
)  # fmt: skip


def validate_limits(obj: Object) -> list[FieldError]:
    """Every entry of ``spec.limits``."""
    out: list[FieldError] = []
    kinds: list[str] = []
    for i, entry in enumerate(items(obj, "spec", "limits")):
        where, kind = f"spec.limits[{i}]", entry.get("type") or ""
        out += fe.checked(f"{where}.type", kind, qualified_name)
        if kind and "/" not in kind and kind not in _TYPES:
            text = "must be a standard limit type or fully qualified"
            out.append(fe.invalid(f"{where}.type", kind, text))
        if kind in kinds:
            out.append(fe.duplicate(f"{where}.type", kind))
        kinds.append(kind)
        out += _validate_entry(entry, kind, where)
    return out


def _validate_entry(entry: Object, kind: str, where: str) -> list[FieldError]:
    out: list[FieldError] = []
    amounts = {key: entry.get(key) or {} for key in _AMOUNTS}
    if kind == "Pod":
        for key in ("default", "defaultRequest"):
            if amounts.pop(key):
                text = "may not be specified when `type` is 'Pod'"
                out.append(fe.forbidden(f"{where}.{key}", text))
    check = check_container_name if kind in ("Container", "Pod") else check_name
    for key, section in amounts.items():
        out += [e for name in section for e in check(name, f"{where}.{key}[{name}]")]
        out += check_amounts(section, f"{where}.{key}")
    if kind == "PersistentVolumeClaim" and "storage" not in {**amounts["min"], **amounts["max"]}:
        text = "either minimum or maximum storage value is required, but neither was provided"
        out.append(fe.required(f"{where}.limits", text))
    for name in sorted({name for section in amounts.values() for name in section}):
        out += _compare({key: s[name] for key, s in amounts.items() if name in s}, name, where)
    return out


def _compare(given: dict[str, str], name: str, where: str) -> list[FieldError]:
    """The amounts of one resource: from least to most."""
    out: list[FieldError] = []
    value = {key: parse(text) for key, text in given.items()}
    for low, high, blamed, words in _ORDER:
        if low in value and high in value and value[low] > value[high]:
            text = words.format(given[low], given[high])
            # Next to a default limit, upstream shows the amount that it collides with.
            shown = next(key for key in (low, high) if (key == blamed) != (blamed == "default"))
            out.append(fe.invalid(f"{where}.{blamed}[{name}]", given[shown], text))
    ratio, at = value.get(_RATIO), f"{where}.{_RATIO}[{name}]"
    if ratio is not None:
        if ratio < 1:
            out.append(fe.invalid(at, given[_RATIO], f"ratio {given[_RATIO]} is less than 1"))
        if value.get("min") and "max" in value and ratio > value["max"] / value["min"]:
            most = f"{float(value['max'] / value['min']):f}"
            text = f"ratio {given[_RATIO]} is greater than max/min = {most}"
            out.append(fe.invalid(at, given[_RATIO], text))
    asked, limit = given.get("defaultRequest"), given.get("default")
    if None not in (asked, limit) and not can_overcommit(name) and asked != limit:
        text = f"default value {limit} must equal to defaultRequest value {asked} in {name}"
        out.append(fe.invalid(f"{where}.defaultRequest[{name}]", asked, text))
    return out
