"""Ephemeral containers, which ``kubectl debug`` adds to a pod (pods/ephemeralcontainers)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.podspec.containers import validate_containers
from podwire.emulator.kube.apimachinery.kinds.podspec.defaults import set_pod_spec_defaults
from podwire.emulator.kube.apimachinery.objects import copy_json, items, name_of

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_KEY: Final = "ephemeralContainers"
_NOT_ALLOWED: Final = "cannot be set for an Ephemeral Container"
_FIELDS_NOT_ALLOWED: Final = (
    *("ports", "resources", "resizePolicy", "restartPolicy"),
    *("livenessProbe", "readinessProbe", "startupProbe", "lifecycle"),
)


def update_ephemeral_containers(new: Object, old: Object) -> Object:
    """The pod ``old`` with the ephemeral containers of ``new``; raises StatusError 422."""
    out: Object = copy_json(old)
    wanted = items(new, "spec", _KEY)
    if wanted:
        out["spec"][_KEY] = copy_json(wanted)
    else:
        out["spec"].pop(_KEY, None)
    set_pod_spec_defaults(out["spec"])
    found = _validate(out["spec"]) + _check_kept(items(out, "spec", _KEY), items(old, "spec", _KEY))
    if found:
        raise errors.invalid("Pod", "", name_of(old), found)
    if out["spec"] != old["spec"]:
        out["metadata"]["generation"] = out["metadata"].get("generation", 0) + 1
    return out


def _validate(spec: Object) -> list[FieldError]:
    names = {str(c.get("name")) for c in items(spec, "containers") + items(spec, "initContainers")}
    out = validate_containers(spec, _KEY, "spec", names.copy())
    for i, container in enumerate(items(spec, _KEY)):
        where = f"spec.{_KEY}[{i}]"
        target = container.get("targetContainerName")
        if target and target not in names:
            out.append(fe.not_found(f"{where}.targetContainerName", target))
        out += [
            fe.forbidden(f"{where}.{field}", _NOT_ALLOWED)
            for field in _FIELDS_NOT_ALLOWED
            if container.get(field)
        ]
        out += [
            fe.forbidden(f"{where}.volumeMounts[{j}].{field}", _NOT_ALLOWED)
            for j, mount in enumerate(items(container, "volumeMounts"))
            for field in ("subPath", "subPathExpr")
            if mount.get(field)
        ]
    return out


def _check_kept(new: list[Object], old: list[Object]) -> list[FieldError]:
    """Reject the change or removal of an existing ephemeral container."""
    known = {container.get("name"): container for container in new}
    out = []
    for container in old:
        name = container.get("name")
        if known.get(name) != container:
            what = "changed" if name in known else "removed"
            text = f'existing ephemeral containers "{name}" may not be {what}'
            out.append(fe.forbidden(f"spec.{_KEY}", text))
    return out
