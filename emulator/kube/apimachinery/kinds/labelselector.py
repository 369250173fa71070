"""Label selectors as objects have them (apimachinery/pkg/apis/meta/v1/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import label_selector
from podwire.emulator.kube.apimachinery.names import check_labels, label_value, qualified_name
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.resources import Immutable

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _printed(selector: Any) -> fe.Text:
    return fe.Text(label_selector(selector))


IMMUTABLE_SELECTOR: Final = Immutable("spec.selector", _printed)


def validate_label_selector(selector: Object, field: str) -> list[FieldError]:
    """A ``LabelSelector``."""
    out = check_labels(selector.get("matchLabels"), f"{field}.matchLabels")
    for i, term in enumerate(items(selector, "matchExpressions")):
        where = f"{field}.matchExpressions[{i}]"
        out += validate_requirement(term, where)
        for j, value in enumerate(items(term, "values")):
            out += fe.checked(f"{where}.values[{j}]", value, label_value)
    return out


def validate_requirement(term: Object, where: str, *, compares: bool = False) -> list[FieldError]:
    """One of ``matchExpressions``; those of node selectors also compare (``Gt``, ``Lt``)."""
    out: list[FieldError] = []
    operator, values = term.get("operator") or "", term.get("values") or []
    if operator in ("In", "NotIn"):
        if not values:
            text = "must be specified when `operator` is 'In' or 'NotIn'"
            out.append(fe.required(f"{where}.values", text))
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            text = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            out.append(fe.forbidden(f"{where}.values", text))
    elif compares and operator in ("Gt", "Lt"):
        if len(values) != 1:
            text = "must be specified single value when `operator` is 'Lt' or 'Gt'"
            out.append(fe.required(f"{where}.values", text))
    else:
        out.append(fe.invalid(f"{where}.operator", operator, "not a valid selector operator"))
    return out + fe.checked(f"{where}.key", term.get("key") or "", qualified_name)


def validate_own_selector(spec: Object, kind: str) -> list[FieldError]:
    """``spec.selector`` of a workload, which has to select something."""
    selector = spec.get("selector")
    if not isinstance(selector, dict):
        return [fe.required("spec.selector")]
    out = validate_label_selector(selector, "spec.selector")
    if not selector.get("matchLabels") and not selector.get("matchExpressions"):
        text = f"empty selector is invalid for {kind}"
        out.append(fe.invalid("spec.selector", _printed(selector), text))
    return out
