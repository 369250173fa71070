"""Validation of what decides a pod's node (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.labelselector import (
    validate_label_selector,
    validate_requirement,
)
from podwire.emulator.kube.apimachinery.names import label_value, qualified_name
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

TAINT_EFFECTS: Final = ("NoSchedule", "PreferNoSchedule", "NoExecute")
_REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
_PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"
# The fields that name labels of the pod itself, and how its values select other pods.
_LABEL_KEYS: Final = {"matchLabelKeys": "In", "mismatchLabelKeys": "NotIn"}


def merge_label_keys(pod: Object) -> None:
    """Add the values of a new pod's ``matchLabelKeys`` to the selectors next to them, in place."""
    spec, labels = pod["spec"], dig(pod, "metadata", "labels") or {}
    terms = list(items(spec, "topologySpreadConstraints"))
    for kind in ("podAffinity", "podAntiAffinity"):
        terms += items(spec, "affinity", kind, _REQUIRED)
        for each in items(spec, "affinity", kind, _PREFERRED):
            terms.append(each.get("podAffinityTerm") or {})
    for term in terms:
        if term.get("labelSelector") is not None:
            _merge_into_selector(term, labels)


def _merge_into_selector(term: Object, labels: Object) -> None:
    selector = term["labelSelector"]
    for field, operator in _LABEL_KEYS.items():
        for key in items(term, field):
            if key not in labels:
                continue
            expression = {"key": key, "operator": operator, "values": [labels[key]]}
            if expression not in items(selector, "matchExpressions"):
                selector.setdefault("matchExpressions", []).append(expression)


def validate_tolerations(entries: list[Object], field: str) -> list[FieldError]:
    """``tolerations`` of a pod."""
    out: list[FieldError] = []
    for i, each in enumerate(entries):
        where, key, operator = f"{field}[{i}]", each.get("key"), each.get("operator") or ""
        if key:
            out += fe.checked(f"{where}.key", key, qualified_name)
        elif operator != "Exists":
            text = (
                'operator must be Exists when `key` is empty, which means "match all values '
                'and all keys"'
            )
            out.append(fe.invalid(f"{where}.operator", operator, text))
        if each.get("tolerationSeconds") is not None and each.get("effect") != "NoExecute":
            text = "effect must be 'NoExecute' when `tolerationSeconds` is set"
            out.append(fe.invalid(f"{where}.effect", each.get("effect") or "", text))
        value = each.get("value") or ""
        if operator in ("", "Equal"):
            out += fe.checked(f"{where}.operator", value, label_value)
        elif operator != "Exists":
            out.append(fe.not_supported(f"{where}.operator", operator, ("Equal", "Exists")))
        elif value:
            text = "value must be empty when `operator` is 'Exists'"
            out.append(fe.invalid(f"{where}.operator", value, text))
        if each.get("effect") and each["effect"] not in TAINT_EFFECTS:
            out.append(fe.not_supported(f"{where}.effect", each["effect"], TAINT_EFFECTS))
    return out


def validate_placement(spec: Object, field: str) -> list[FieldError]:
    """``affinity`` and ``topologySpreadConstraints`` of a pod."""
    out: list[FieldError] = []
    base = f"{field}.affinity"
    nodes = dig(spec, "affinity", "nodeAffinity") or {}
    if nodes.get(_REQUIRED) is not None:
        at = f"{base}.nodeAffinity.{_REQUIRED}.nodeSelectorTerms"
        terms = items(nodes, _REQUIRED, "nodeSelectorTerms")
        if not terms:
            out.append(fe.required(at, "must have at least one node selector term"))
        for i, term in enumerate(terms):
            out += _validate_node_term(term, f"{at}[{i}]")
    for i, each in enumerate(items(nodes, _PREFERRED)):
        at = f"{base}.nodeAffinity.{_PREFERRED}[{i}]"
        out += _validate_weight(each, at)
        out += _validate_node_term(each.get("preference") or {}, f"{at}.preference")
    for kind in ("podAffinity", "podAntiAffinity"):
        section = dig(spec, "affinity", kind) or {}
        for i, term in enumerate(items(section, _REQUIRED)):
            out += _validate_pod_term(term, f"{base}.{kind}.{_REQUIRED}[{i}]")
        for i, each in enumerate(items(section, _PREFERRED)):
            at = f"{base}.{kind}.{_PREFERRED}[{i}]"
            out += _validate_weight(each, at)
            out += _validate_pod_term(each.get("podAffinityTerm") or {}, f"{at}.podAffinityTerm")
    return out + _validate_spread(spec, field)


def _validate_spread(spec: Object, field: str) -> list[FieldError]:
    out: list[FieldError] = []
    taken: list[tuple[Any, Any]] = []
    for i, each in enumerate(items(spec, "topologySpreadConstraints")):
        at = f"{field}.topologySpreadConstraints[{i}]"
        if (each.get("maxSkew") or 0) <= 0:
            skew = each.get("maxSkew") or 0
            out.append(fe.invalid(f"{at}.maxSkew", skew, "must be greater than zero"))
        if not each.get("topologyKey"):
            out.append(fe.required(f"{at}.topologyKey", "can not be empty"))
        action, known = each.get("whenUnsatisfiable"), ("DoNotSchedule", "ScheduleAnyway")
        if action not in known:
            out.append(fe.not_supported(f"{at}.whenUnsatisfiable", action or "", known))
        if (pair := (each.get("topologyKey"), action)) in taken:
            first = f"{field}.topologySpreadConstraints[{taken.index(pair)}]"
            shown = f"{{{pair[0]}, {pair[1]}}}"
            out.append(fe.duplicate(f"{first}.{{topologyKey, whenUnsatisfiable}}", shown))
        taken.append(pair)
        out += _validate_min_domains(each, f"{at}.minDomains")
        for policy in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
            out += fe.optional_one_of(f"{at}.{policy}", each.get(policy), ("Honor", "Ignore"))
        out += _validate_pod_selection(each, at)
    return out


def _validate_min_domains(constraint: Object, at: str) -> list[FieldError]:
    domains, action = constraint.get("minDomains"), constraint.get("whenUnsatisfiable")
    if domains is None:
        return []
    out = [] if domains > 0 else [fe.invalid(at, domains, "must be greater than zero")]
    if action != "DoNotSchedule":
        text = f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}"
        out.append(fe.invalid(at, domains, text))
    return out


def _validate_pod_selection(term: Object, at: str) -> list[FieldError]:
    """Validate how an affinity term or a spread constraint selects pods."""
    if term.get("labelSelector") is not None:
        return validate_label_selector(term["labelSelector"], f"{at}.labelSelector")
    text = "must not be specified when labelSelector is not set"
    return [fe.forbidden(f"{at}.{field}", text) for field in _LABEL_KEYS if term.get(field)]


def _validate_weight(each: Object, at: str) -> list[FieldError]:
    weight = each.get("weight") or 0
    if 1 <= weight <= 100:
        return []
    return [fe.invalid(f"{at}.weight", weight, "must be in the range 1-100")]


def _validate_node_term(term: Object, at: str) -> list[FieldError]:
    out: list[FieldError] = []
    for i, each in enumerate(items(term, "matchExpressions")):
        out += validate_requirement(each, f"{at}.matchExpressions[{i}]", compares=True)
    return out


def _validate_pod_term(term: Object, at: str) -> list[FieldError]:
    out = _validate_pod_selection(term, at)
    out += validate_label_selector(term.get("namespaceSelector") or {}, f"{at}.namespaceSelector")
    if not term.get("topologyKey"):
        out.append(fe.required(f"{at}.topologyKey", "can not be empty"))
    return out
