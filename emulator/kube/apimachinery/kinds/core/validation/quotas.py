"""Validation of ResourceQuotas (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import quote, string_list
from podwire.emulator.kube.apimachinery.kinds.resourcenames import check_amount, check_quota_name
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# Scopes that pods have or have not, and those with values.
_YES_OR_NO: Final = (
    "Terminating", "NotTerminating", "BestEffort", "NotBestEffort", "CrossNamespacePodAffinity",
)  # fmt: skip
_SCOPES: Final = (*_YES_OR_NO, "PriorityClass", "VolumeAttributesClass")
_CONFLICTS: Final = (("BestEffort", "NotBestEffort"), ("Terminating", "NotTerminating"))
_COMPUTE: Final = frozenset(
    ("cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory", "pods")
)
_UNSUPPORTED: Final = "unsupported scope applied to resource"


def validate_quota(obj: Object) -> list[FieldError]:
    """Names, amounts and scopes."""
    spec, out = obj.get("spec") or {}, []
    hard = spec.get("hard") or {}
    for name, amount in hard.items():
        where = f"spec.hard[{name}]"
        out += check_quota_name(name, where) + check_amount(name, amount, where)
    return out + _validate_scopes(spec, hard) + _validate_selector(spec, hard)


def validate_quota_update(new: Object, old: Object) -> list[FieldError]:
    """The scopes stay."""
    scopes = items(new, "spec", "scopes")
    if set(scopes) == set(items(old, "spec", "scopes")):
        return []
    return [fe.invalid("spec.scopes", _shown(scopes), fe.IMMUTABLE)]


def _validate_scopes(spec: Object, hard: Object) -> list[FieldError]:
    scopes, where = items(spec, "scopes"), "spec.scopes"
    shown, out = _shown(scopes), []
    for scope in scopes:
        if scope not in _SCOPES:
            out.append(fe.invalid(where, shown, "unsupported scope"))
        out += [fe.invalid(where, shown, _UNSUPPORTED) for name in hard if not _fits(scope, name)]
    if any(set(pair) <= set(scopes) for pair in _CONFLICTS):
        out.append(fe.invalid(where, shown, "conflicting scopes"))
    return out


def _validate_selector(spec: Object, hard: Object) -> list[FieldError]:
    where = "spec.scopeSelector.matchExpressions"
    out: list[FieldError] = []
    for term in items(spec, "scopeSelector", "matchExpressions"):
        scope, operator = term.get("scopeName") or "", term.get("operator") or ""
        values = items(term, "values")
        if scope not in _SCOPES:
            out.append(fe.invalid(f"{where}.scopeName", scope, "unsupported scope"))
        shown = fe.Text("core.ScopeSelector{...}")
        out += [fe.invalid(where, shown, _UNSUPPORTED) for name in hard if not _fits(scope, name)]
        if scope in _YES_OR_NO and operator != "Exists":
            text = (
                "must be 'Exist' when scope is any of ResourceQuotaScopeTerminating, "
                "ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, "
                "ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"
            )
            out.append(fe.invalid(f"{where}.operator", operator, text))
        if operator in ("In", "NotIn"):
            if not values:
                text = (
                    "must be at least one value when `operator` is 'In' or 'NotIn' for scope "
                    "selector"
                )
                out.append(fe.required(f"{where}.values", text))
        elif operator not in ("Exists", "DoesNotExist"):
            out.append(fe.invalid(f"{where}.operator", operator, "not a valid selector operator"))
        elif values:
            text = (
                "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
            )
            out.append(fe.invalid(f"{where}.values", _strings(values), text))
    return out


def _fits(scope: str, name: str) -> bool:
    """Whether a scope makes sense for what a quota counts."""
    if "/" in name or scope not in _SCOPES or scope == "VolumeAttributesClass":
        return True
    return name == "pods" if scope == "BestEffort" else name in _COMPUTE


def _shown(scopes: list[str]) -> fe.Text:
    return fe.Text(f"[]core.ResourceQuotaScope{{{', '.join(map(quote, scopes))}}}")


def _strings(values: list[str]) -> fe.Text:
    return fe.Text(string_list(values))
