"""The ``scale`` subresource: the number of an object's replicas, as an object of the kind Scale."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, integer_at, number, printer_of
from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels
from podwire.emulator.kube.apimachinery.names import check_metadata, dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.apimachinery.resources import READ_WRITE, ResourceType, Subresource

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

KIND: Final = ResourceType(
    "autoscaling",
    "v1",
    "Scale",
    "scale",
    schema="autoscaling.v1.Scale",
    printer=printer_of(
        NAME._replace(format=""),
        number("Desired", "The desired number of instances.", integer_at("spec", "replicas")),
        number("Available", "The observed number of instances.", integer_at("status", "replicas")),
        AGE._replace(type="date"),
    ),
)
_IDENTITY: Final = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
_MAX_REPLICAS: Final = 2**31 - 1


class ScalePaths(NamedTuple):
    """Where a kind has the fields of its Scale; ``selector`` is empty if it has none."""

    desired: tuple[str, ...] = ("spec", "replicas")
    observed: tuple[str, ...] = ("status", "replicas")
    selector: tuple[str, ...] = ("spec", "selector")

    @classmethod
    def of_definition(cls, scale: Object) -> ScalePaths:
        """Read ``subresources.scale`` of a CustomResourceDefinition."""
        keys = ("specReplicasPath", "statusReplicasPath", "labelSelectorPath")
        return cls(*(tuple(str(scale.get(key) or "").split(".")[1:]) for key in keys))

    def subresource(self) -> Subresource:
        show, store = functools.partial(_show, self), functools.partial(_store, self)
        return Subresource.with_body("scale", READ_WRITE, KIND, show=show, store=store)

    def validate(self, obj: Object) -> list[FieldError]:
        """Check the fields of a custom resource, whose schema may allow any value in them."""
        found = []
        for path in (self.desired, self.observed):
            value = dig(obj, *path)
            if value is not None and _count(value) is None:
                text = f"should be a non-negative integer, at most {_MAX_REPLICAS}"
                found.append(fe.invalid("." + ".".join(path), value, text))
        if self.selector and not isinstance(value := dig(obj, *self.selector), str | None):
            found.append(fe.invalid("." + ".".join(self.selector), value, "should be a string"))
        return found


def _count(value: Any) -> int | None:
    return value if type(value) is int and 0 <= value <= _MAX_REPLICAS else None


def _selector_text(selector: Any) -> str:
    if not selector or not isinstance(selector, dict):
        return selector if isinstance(selector, str) else ""
    is_plain = not {"matchLabels", "matchExpressions"} & set(selector)
    text = format_labels(selector) if is_plain else format_label_selector(selector)
    return "" if text == "<none>" else text


def _show(paths: ScalePaths, obj: Object) -> Object:
    """Return an object's Scale; it has no spec if the object does not set its replicas."""
    scale: Object = {
        "kind": KIND.kind,
        "apiVersion": KIND.group_version,
        "metadata": {key: obj["metadata"][key] for key in _IDENTITY if key in obj["metadata"]},
    }
    if (desired := _count(dig(obj, *paths.desired))) is not None:
        scale["spec"] = {"replicas": desired} if desired else {}
    scale["status"] = {"replicas": _count(dig(obj, *paths.observed)) or 0}
    if paths.selector and (selector := _selector_text(dig(obj, *paths.selector))):
        scale["status"]["selector"] = selector
    return scale


def _store(paths: ScalePaths, scale: Object, old: Object) -> Object:
    """Return ``old`` with the replicas of a Scale; raises StatusError 400 or 422."""
    replicas = dig(scale, "spec", "replicas") or 0
    named = {"metadata": {**(scale.get("metadata") or {}), "name": "scale"}}
    namespaced = "namespace" in named["metadata"]
    found = check_metadata(
        named, namespaced=namespaced, name_check=dns1123_subdomain, is_builtin=True
    )
    if replicas < 0:
        found.append(fe.invalid("spec.replicas", replicas, "must be greater than or equal to 0"))
    if found:
        raise errors.invalid(KIND.kind, KIND.group, name_of(old), found)
    return _with_value(old, paths.desired, replicas)


def _with_value(obj: Any, path: tuple[str, ...], value: int) -> Object:
    """Return a copy of the maps along a path, with a value at its end."""
    if not isinstance(obj, dict | None):
        raise errors.bad_request(f"cannot set {path[0]}: its parent is not an object")
    first, rest = path[0], path[1:]
    return {**(obj or {}), first: _with_value(dig(obj, first), rest, value) if rest else value}


SCALE: Final = ScalePaths().subresource()
