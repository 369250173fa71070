"""PodDisruptionBudget (pkg/registry/policy/poddisruptionbudget)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of, number
from podwire.emulator.kube.apimachinery.kinds.amounts import check_count_or_share, check_share
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.kinds.statuses import counts, validate_conditions
from podwire.emulator.kube.apimachinery.names import path_segment
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_POLICIES: Final = ("AlwaysAllow", "IfHealthyBudget")

_COUNTS: Final = ("currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods")


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out: list[FieldError] = []
    bounds = [field for field in ("minAvailable", "maxUnavailable") if spec.get(field) is not None]
    if len(bounds) > 1:
        text = "minAvailable and maxUnavailable cannot be both set"
        out.append(fe.invalid("spec", fe.Text("policy.PodDisruptionBudgetSpec{...}"), text))
    for field in bounds:
        where = f"spec.{field}"
        out += check_count_or_share(spec[field], where) + check_share(spec[field], where)
    if isinstance(spec.get("selector"), dict):
        out += validate_label_selector(spec["selector"], "spec.selector")
    policy = spec.get("unhealthyPodEvictionPolicy")
    out += fe.optional_one_of("spec.unhealthyPodEvictionPolicy", policy, _POLICIES)
    return out


def _validate_status(new: Object, old: Object) -> list[FieldError]:
    return counts(*_COUNTS)(new, old) + validate_conditions(new, old)


def _row(obj: Object, now: float) -> list[Any]:
    def bound(field: str) -> str:
        value = dig(obj, "spec", field)
        return "N/A" if value is None else str(value)

    allowed = dig(obj, "status", "disruptionsAllowed") or 0
    return [
        name_of(obj), bound("minAvailable"), bound("maxUnavailable"), allowed, age_of(obj, now),
    ]  # fmt: skip


KIND: Final = ResourceType(
    group="policy",
    version="v1",
    kind="PodDisruptionBudget",
    plural="poddisruptionbudgets",
    short_names=("pdb",),
    subresources=(STATUS,),
    schema="policy.v1.PodDisruptionBudget",
    printer=Printer(
        (
            NAME,
            Column("Min Available", "The minimum number of pods that must be available."),
            Column("Max Unavailable", "The maximum number of pods that may be unavailable."),
            number("Allowed Disruptions", "Number of pods that may be disrupted at this time."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        validate_name=path_segment,
        validate=_validate,
        has_generation=True,
        allow_unconditional_update=False,
        validate_status=_validate_status,
        zero_values={"spec": {}, "status": dict.fromkeys(_COUNTS, 0)},
        allows_any_finalizer=True,
    ),
)
