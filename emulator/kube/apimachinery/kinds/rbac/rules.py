"""Validation of the rules of Roles and ClusterRoles (pkg/apis/rbac/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def validate_role(obj: Object) -> list[FieldError]:
    """The rules of a Role."""
    return _validate_rules(obj, is_namespaced=True)


def validate_cluster_role(obj: Object) -> list[FieldError]:
    """The rules of a ClusterRole, and which others it gathers."""
    found = _validate_rules(obj, is_namespaced=False)
    if obj.get("aggregationRule") is None:
        return found
    field = "aggregationRule.clusterRoleSelectors"
    selectors = items(obj, "aggregationRule", "clusterRoleSelectors")
    if not selectors:
        text = "at least one clusterRoleSelector required if aggregationRule is non-nil"
        found.append(fe.required(field, text))
    for i, selector in enumerate(selectors):
        found += validate_label_selector(selector, f"{field}[{i}]")
    return found


def _validate_rules(obj: Object, *, is_namespaced: bool) -> list[FieldError]:
    out: list[FieldError] = []
    for i, rule in enumerate(items(obj, "rules")):
        where = f"rules[{i}]"
        if not rule.get("verbs"):
            text = "verbs must contain at least one value"
            out.append(fe.required(f"{where}.verbs", text))
        if urls := rule.get("nonResourceURLs"):
            shown = fe.Text(string_list(urls))
            field = f"{where}.nonResourceURLs"
            if is_namespaced:
                text = "namespaced rules cannot apply to non-resource URLs"
                out.append(fe.invalid(field, shown, text))
            if any(rule.get(key) for key in ("apiGroups", "resources", "resourceNames")):
                text = "rules cannot apply to both regular resources and non-resource URLs"
                out.append(fe.invalid(field, shown, text))
            continue
        if not rule.get("apiGroups"):
            text = "resource rules must supply at least one api group"
            out.append(fe.required(f"{where}.apiGroups", text))
        if not rule.get("resources"):
            text = "resource rules must supply at least one resource"
            out.append(fe.required(f"{where}.resources", text))
    return out
