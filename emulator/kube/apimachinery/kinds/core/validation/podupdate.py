"""What an update may change in a pod's spec (pkg/apis/core/validation, ValidatePodUpdate)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.podspec.defaults import normalize_network
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, sub

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_UPDATE_TEXT: Final = (
    "pod updates may not change fields other than `spec.containers[*].image`,"
    "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only "
    "additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set "
    "to 1 if it was previously negative)"
)
_NODE_TERMS: Final = (
    "affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution",
    "nodeSelectorTerms",
)  # fmt: skip


def validate_pod_update(new: Object, old: Object) -> list[FieldError]:
    """Validate the changes of a pod's spec."""
    after, before = new.get("spec") or {}, old.get("spec") or {}
    if after == before:
        return []
    for key in ("containers", "initContainers"):
        if len(items(after, key)) != len(items(before, key)):
            return [fe.forbidden(f"spec.{key}", "pod updates may not add or remove containers")]
    out = _validate_deadline(after, before)
    out += _validate_tolerations(after, before)
    out += _validate_gates(after, before)
    is_gated = bool(before.get("schedulingGates"))
    if is_gated:
        out += _validate_narrowed_placement(after, before)
    if _immutable_part(after, is_gated=is_gated) != _immutable_part(before, is_gated=is_gated):
        out.append(fe.forbidden("spec", _UPDATE_TEXT))
    return out


def _validate_deadline(after: Object, before: Object) -> list[FieldError]:
    deadline, previous = after.get("activeDeadlineSeconds"), before.get("activeDeadlineSeconds")
    if previous is None or (deadline is not None and deadline <= previous):
        return []
    text = "must be less than or equal to previous value"
    if deadline is None:
        text = "must not update from a positive integer to nil value"
    return [fe.invalid("spec.activeDeadlineSeconds", deadline, text)]


def _validate_tolerations(after: Object, before: Object) -> list[FieldError]:
    kept = [each | {"tolerationSeconds": None} for each in items(after, "tolerations")]
    if all(each | {"tolerationSeconds": None} in kept for each in items(before, "tolerations")):
        return []
    text = "existing toleration can not be modified except its tolerationSeconds"
    return [fe.forbidden("spec.tolerations", text)]


def _validate_gates(after: Object, before: Object) -> list[FieldError]:
    out: list[FieldError] = []
    for i, gate in enumerate(items(after, "schedulingGates")):
        if gate not in items(before, "schedulingGates"):
            text = f"only deletion is allowed, but found new scheduling gate '{gate.get('name')}'"
            out.append(fe.forbidden(f"spec.schedulingGates[{i}].name", text))
    return out


def _validate_narrowed_placement(after: Object, before: Object) -> list[FieldError]:
    """Allow a gated pod only changes that reduce the set of nodes on which it can run."""
    out: list[FieldError] = []
    selector = after.get("nodeSelector") or {}
    if not (before.get("nodeSelector") or {}).items() <= selector.items():
        text = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
        out.append(fe.invalid("spec.nodeSelector", fe.as_json(selector), text))
    terms, previous = items(after, *_NODE_TERMS), items(before, *_NODE_TERMS)
    where = fe.dotted(("spec", *_NODE_TERMS))
    if previous and len(terms) != len(previous):
        text = "no additions/deletions to non-empty NodeSelectorTerms list are allowed"
        return [*out, fe.invalid(where, fe.as_json(terms), text)]
    for i, old_term in enumerate(previous):
        if not _extends(terms[i], old_term):
            text = "only additions are allowed (no mutations or deletions)"
            out.append(fe.invalid(f"{where}[{i}]", fe.as_json(terms[i]), text))
    return out


def _extends(term: Object, old_term: Object) -> bool:
    for key in ("matchExpressions", "matchFields"):
        old_requirements = items(old_term, key)
        if items(term, key)[: len(old_requirements)] != old_requirements:
            return False
    return True


def _immutable_part(spec: Object, *, is_gated: bool) -> Any:
    """Return a spec without the fields whose changes are allowed, or validated above."""
    out: Object = copy_json(spec)
    normalize_network(out)  # releases before 0.3.0 stored empty fields
    for key in ("containers", "initContainers"):
        for container in items(out, key):
            container.pop("image", None)
    for key in ("activeDeadlineSeconds", "tolerations", "schedulingGates"):
        out.pop(key, None)
    if (dig(out, "terminationGracePeriodSeconds") or 0) < 0:
        out["terminationGracePeriodSeconds"] = 1
    if is_gated or not out.get("nodeSelector"):
        out.pop("nodeSelector", None)
    if is_gated:
        sub(out, "affinity").pop("nodeAffinity", None)
    return _without_empty_lists(out)


def _without_empty_lists(value: Any) -> Any:
    """Return a value in which, as in Go, an empty list equals a missing one."""
    if isinstance(value, dict):
        return {key: _without_empty_lists(each) for key, each in value.items() if each != []}
    return [*map(_without_empty_lists, value)] if isinstance(value, list) else value
