"""What validating and mutating policies share, and their bindings.

Source: k8s.io/kubernetes/pkg/apis/admissionregistration/validation/validation.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    Printer,
    age_of,
    unset_if_empty,
)
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.conditions import (
    validate_match_conditions,
)
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.rules import (
    FAILURE_POLICIES,
    set_rule_defaults,
    set_selector_defaults,
    validate_rule,
    validate_selectors,
)
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import items, name_of, set_default, sub

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_match_defaults(match: Any) -> None:
    if isinstance(match, dict):
        set_selector_defaults(match)
        set_rule_defaults(items(match, "resourceRules") + items(match, "excludeResourceRules"))


def set_policy_defaults(obj: Object) -> None:
    """Complete a policy in place."""
    spec = sub(obj, "spec")
    set_default(spec, "failurePolicy", "Fail")
    _set_match_defaults(spec.get("matchConstraints"))


def set_binding_defaults(obj: Object) -> None:
    """Complete a binding in place."""
    _set_match_defaults(sub(obj, "spec").get("matchResources"))


def _validate_match(match: Object, field: str, *, needs_rules: bool) -> list[FieldError]:
    out = validate_selectors(match, field)
    if needs_rules and not items(match, "resourceRules"):
        out.append(fe.required(f"{field}.resourceRules"))
    for key in ("resourceRules", "excludeResourceRules"):
        for i, rule in enumerate(items(match, key)):
            out += validate_rule(rule, f"{field}.{key}[{i}]")
    return out


def validate_constraints(spec: Object) -> list[FieldError]:
    """What a policy is for, and what happens if it fails."""
    out = fe.one_of("spec.failurePolicy", spec.get("failurePolicy"), FAILURE_POLICIES)
    kind = spec.get("paramKind")
    if kind is not None:
        out += [
            fe.required(f"spec.paramKind.{k}") for k in ("apiVersion", "kind") if not kind.get(k)
        ]
    match = spec.get("matchConstraints")
    if match is None:
        out.append(fe.required("spec.matchConstraints"))
    else:
        out += _validate_match(match, "spec.matchConstraints", needs_rules=True)
    return out + validate_match_conditions(items(spec, "matchConditions"), "spec.matchConditions")


def validate_binding(spec: Object) -> list[FieldError]:
    """A binding's policy, parameters and constraints."""
    name = str(spec.get("policyName") or "")
    out = fe.required_checked("spec.policyName", name, dns1123_subdomain)
    if spec.get("paramRef") is not None:
        out += _validate_parameters(spec["paramRef"], "spec.paramRef")
    if spec.get("matchResources") is not None:
        out += _validate_match(spec["matchResources"], "spec.matchResources", needs_rules=False)
    return out


def _validate_parameters(reference: Object, where: str) -> list[FieldError]:
    name, selector = reference.get("name"), reference.get("selector")
    out: list[FieldError] = []
    if name and selector is not None:
        text = "name and selector are mutually exclusive"
        out += [fe.forbidden(f"{where}.{key}", text) for key in ("name", "selector")]
    elif not name and selector is None:
        out.append(fe.required(where, "one of name or selector must be specified"))
    elif selector is not None:
        out += validate_label_selector(selector, f"{where}.selector")
    action, known = reference.get("parameterNotFoundAction"), ("Allow", "Deny")
    out += fe.required_one_of(f"{where}.parameterNotFoundAction", action, known)
    return out


def policy_printer(key: str, column: Column) -> Printer:
    """The table of policies; the column has the number of their ``key``."""

    def row(obj: Object, now: float) -> list[Any]:
        spec = obj.get("spec") or {}
        kind = spec.get("paramKind") or {}
        shown = f"{kind.get('apiVersion')}/{kind.get('kind')}" if kind else ""
        return [name_of(obj), len(items(spec, key)), unset_if_empty(shown), age_of(obj, now)]

    text = "ParamKind specifies the kind of resources used to parameterize this policy"
    return Printer((NAME, column, Column("ParamKind", text), AGE), row)


def _binding_row(obj: Object, now: float) -> list[Any]:
    spec = obj.get("spec") or {}
    reference = spec.get("paramRef")
    shown = "<unset>"
    if reference is not None:
        name = reference.get("name")
        shown = f"{reference.get('namespace') or '*'}/{name}" if name else "<selector>"
    return [name_of(obj), spec.get("policyName", ""), shown, age_of(obj, now)]


BINDING_PRINTER: Final = Printer(
    (
        NAME,
        Column(
            "PolicyName",
            "PolicyName indicates the policy definition which the policy binding binded to",
        ),
        Column(
            "ParamRef", "ParamRef indicates the param resource which sets the configration param"
        ),
        AGE,
    ),
    _binding_row,
)
