"""The rules of webhooks and policies: which requests they are for.

Source: k8s.io/kubernetes/pkg/apis/admissionregistration/validation/validation.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.objects import items, set_default

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

FAILURE_POLICIES: Final = ("Fail", "Ignore")
_MATCH_POLICIES: Final = ("Equivalent", "Exact")
_SCOPES: Final = ("*", "Cluster", "Namespaced")
_OPERATIONS: Final = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")


def set_rule_defaults(rules: list[Object]) -> None:
    """Complete rules in place."""
    for rule in rules:
        set_default(rule, "scope", "*")


def set_selector_defaults(section: Object) -> None:
    """Empty selectors match everything."""
    set_default(section, "matchPolicy", "Equivalent")
    set_default(section, "namespaceSelector", {})
    set_default(section, "objectSelector", {})


def validate_selectors(section: Object, field: str) -> list[FieldError]:
    """``matchPolicy`` and both selectors."""
    out = fe.optional_one_of(f"{field}.matchPolicy", section.get("matchPolicy"), _MATCH_POLICIES)
    for key in ("namespaceSelector", "objectSelector"):
        if section.get(key) is not None:
            out += validate_label_selector(section[key], f"{field}.{key}")
    return out


def _lonely(rule: Object, key: str, what: str, field: str) -> list[FieldError]:
    """A ``*`` must be the only element."""
    values = items(rule, key)
    if not values:
        return [fe.required(f"{field}.{key}")]
    if len(values) > 1 and "*" in values:
        text = f"if '*' is present, must not specify other {what}"
        return [fe.invalid(f"{field}.{key}", fe.Text(string_list(values)), text)]
    return []


def validate_rule(rule: Object, field: str) -> list[FieldError]:
    """One rule with its operations."""
    out = _lonely(rule, "operations", "operations", field)
    out += [
        fe.not_supported(f"{field}.operations[{i}]", operation, _OPERATIONS)
        for i, operation in enumerate(items(rule, "operations"))
        if operation not in _OPERATIONS
    ]
    out += _lonely(rule, "apiGroups", "API groups", field)
    out += _lonely(rule, "apiVersions", "API versions", field)
    out += [
        fe.required(f"{field}.apiVersions[{i}]")
        for i, version in enumerate(items(rule, "apiVersions"))
        if not version
    ]
    out += _validate_resources(items(rule, "resources"), f"{field}.resources")
    out += fe.optional_one_of(f"{field}.scope", rule.get("scope"), _SCOPES)
    return out


def _validate_resources(resources: list[str], field: str) -> list[FieldError]:
    if not resources:
        return [fe.required(field)]
    out: list[FieldError] = []
    whole: set[str] = set()  # the x of x/*
    everywhere: set[str] = set()  # the x of */x
    for i, text in enumerate(resources):
        resource, slash, part = text.partition("/")
        if not text:
            out.append(fe.required(f"{field}[{i}]"))
        if not slash:
            continue
        for wildcard, is_there in (
            (f"{resource}/*", resource in whole),
            (f"*/{part}", part in everywhere),
        ):
            if is_there:
                words = f"if '{wildcard}' is present, must not specify {text}"
                out.append(fe.invalid(f"{field}[{i}]", text, words))
        if part == "*":
            whole.add(resource)
        if resource == "*":
            everywhere.add(part)
    shown = fe.Text(string_list(resources))
    if len(resources) > 1 and "*/*" in resources:
        words = "if '*/*' is present, must not specify other resources"
        out.append(fe.invalid(field, shown, words))
    if "*" in resources and any("/" not in each for each in resources if each != "*"):
        words = "if '*' is present, must not specify other resources without subresources"
        out.append(fe.invalid(field, shown, words))
    return out
