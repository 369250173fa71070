"""LimitRanges: defaulting and validation (plugin/pkg/admission/limitranger; pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, sub
from podwire.emulator.kube.apimachinery.policy.quota import amounts_of_pod
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.policy.quota import Amounts

ANNOTATION: Final = "kubernetes.io/limit-ranger"


def complete(item: Object) -> None:
    """The defaults of one entry of ``spec.limits``, in place (SetDefaults_LimitRangeItem)."""
    if item.get("type") != "Container":
        return
    default = {**(item.get("max") or {}), **(item.get("default") or {})}
    request = {**(item.get("min") or {}), **default, **(item.get("defaultRequest") or {})}
    for key, amounts in (("default", default), ("defaultRequest", request)):
        if amounts:
            item[key] = amounts


def fill_in(pod: Object, limit_range: Object) -> None:
    """Give containers the requests and limits they lack, in place, and note it."""
    default: Amounts = {}
    request: Amounts = {}
    for item in items(limit_range, "spec", "limits"):
        if item.get("type") == "Container":
            default |= item.get("default") or {}
            request |= item.get("defaultRequest") or {}
    notes: list[str] = []
    for key, what in (("containers", "container"), ("initContainers", "init container")):
        for container in items(pod, "spec", key):
            for kind, amounts in (("requests", request), ("limits", default)):
                resources = sub(container, "resources")
                added = sorted(amounts.keys() - (resources.get(kind) or {}).keys())
                if added:
                    sub(resources, kind).update({name: amounts[name] for name in added})
                    verb = kind.removesuffix("s")
                    notes.append(f"{', '.join(added)} {verb} for {what} {container.get('name')}")
    if notes:
        text = "LimitRanger plugin set: " + "; ".join(notes)
        sub(sub(pod, "metadata"), "annotations")[ANNOTATION] = text


def violation(group_resource: str, obj: Object, limit_ranges: Iterable[Object]) -> str:
    """Why an object is out of bounds, "" if it is not."""
    found: list[str] = []
    for limit_range in sorted(limit_ranges, key=name_of):
        for item in items(limit_range, "spec", "limits"):
            found += _out_of_bounds(group_resource, obj, item)
    return found[0] if len(found) == 1 else f"[{', '.join(found)}]" if found else ""


def _out_of_bounds(group_resource: str, obj: Object, item: Object) -> list[str]:
    kind, spec = item.get("type"), obj.get("spec") or {}
    if group_resource == "persistentvolumeclaims" and kind == "PersistentVolumeClaim":
        requested = dig(spec, "resources", "requests") or {}
        # Claims have no limits: both bounds hold for what is requested.
        return _too_little(item, requested, {}) + _too_much(item, {}, requested, "request")
    if group_resource != "pods":
        return []
    if kind == "Pod":
        holders = [(amounts_of_pod(spec, "requests"), amounts_of_pod(spec, "limits"))]
    elif kind == "Container":
        resources = [
            container.get("resources") or {}
            for container in items(spec, "containers") + items(spec, "initContainers")
        ]
        holders = [(each.get("requests") or {}, each.get("limits") or {}) for each in resources]
    else:
        return []
    out: list[str] = []
    for requests, limits in holders:
        out += _too_little(item, requests, limits)
        out += _too_much(item, requests, limits, "limit")
        out += _too_far_apart(item, requests, limits)
    return out


def _too_little(item: Object, requests: Amounts, limits: Amounts) -> list[str]:
    out = []
    for name, bound in sorted((item.get("min") or {}).items()):
        text = f"minimum {name} usage per {item['type']} is {bound}"
        if name not in requests:
            out.append(f"{text}.  No request is specified")
        elif parse(requests[name]) < parse(bound):
            out.append(f"{text}, but request is {requests[name]}")
        elif name in limits and parse(limits[name]) < parse(bound):
            out.append(f"{text}, but limit is {limits[name]}")
    return out


def _too_much(item: Object, requests: Amounts, limits: Amounts, word: str) -> list[str]:
    out = []
    for name, bound in sorted((item.get("max") or {}).items()):
        text = f"maximum {name} usage per {item['type']} is {bound}"
        if name not in limits:
            out.append(f"{text}.  No {word} is specified")
        elif parse(limits[name]) > parse(bound):
            out.append(f"{text}, but {word} is {limits[name]}")
        elif name in requests and parse(requests[name]) > parse(bound):
            out.append(f"{text}, but request is {requests[name]}")
    return out


def _too_far_apart(item: Object, requests: Amounts, limits: Amounts) -> list[str]:
    out = []
    for name, bound in sorted((item.get("maxLimitRequestRatio") or {}).items()):
        text = f"{name} max limit to request ratio per {item['type']} is {bound}"
        if not parse(requests.get(name, "0")):
            out.append(f"{text}, but no request is specified or request is 0")
        elif not parse(limits.get(name, "0")):
            out.append(f"{text}, but no limit is specified or limit is 0")
        else:
            ratio = parse(limits[name]) / parse(requests[name])
            if ratio > parse(bound):
                out.append(f"{text}, but provided ratio is {float(ratio):f}")
    return out
