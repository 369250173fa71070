"""Deployment (pkg/registry/apps/deployment)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    SELECTOR,
    TEMPLATE,
    Column,
    integer_at,
    printer_of,
)
from podwire.emulator.kube.apimachinery.kinds.amounts import (
    check_count_or_share,
    check_share,
    count_or_share,
)
from podwire.emulator.kube.apimachinery.kinds.labelselector import (
    IMMUTABLE_SELECTOR,
    validate_own_selector,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.advice import advise_template
from podwire.emulator.kube.apimachinery.kinds.statuses import counts
from podwire.emulator.kube.apimachinery.kinds.workload import (
    READY,
    set_template_defaults,
    validate_not_negative,
    validate_selected_template,
)
from podwire.emulator.kube.apimachinery.objects import dig, set_default, sub
from podwire.emulator.kube.apimachinery.resources import (
    ALL,
    STATUS,
    ResourceType,
    Strategy,
    status_metadata_without,
)
from podwire.emulator.kube.apimachinery.scale import SCALE

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_template_defaults(spec)
    set_default(spec, "replicas", 1)
    strategy = sub(spec, "strategy")
    if not strategy.get("type"):
        strategy["type"] = "RollingUpdate"
    if strategy["type"] == "RollingUpdate":
        rolling = sub(strategy, "rollingUpdate")
        set_default(rolling, "maxUnavailable", "25%")
        set_default(rolling, "maxSurge", "25%")
    set_default(spec, "revisionHistoryLimit", 10)
    set_default(spec, "progressDeadlineSeconds", 600)


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = validate_not_negative(spec, "replicas")
    out += validate_own_selector(spec, "deployment")
    out += validate_selected_template(spec)
    out += _validate_strategy(spec)
    out += validate_not_negative(spec, "minReadySeconds", "revisionHistoryLimit")
    deadline = spec.get("progressDeadlineSeconds")
    if isinstance(deadline, int):
        out += validate_not_negative(spec, "progressDeadlineSeconds")
        if deadline <= (spec.get("minReadySeconds") or 0):
            out.append(
                fe.invalid(
                    "spec.progressDeadlineSeconds", deadline, "must be greater than minReadySeconds"
                )
            )
    return out


def _validate_strategy(spec: Object) -> list[FieldError]:
    strategy = spec.get("strategy") or {}
    kind, rolling = strategy.get("type"), strategy.get("rollingUpdate")
    if kind == "Recreate":
        if rolling is not None:
            return [
                fe.forbidden(
                    "spec.strategy.rollingUpdate",
                    "may not be specified when strategy `type` is 'Recreate'",
                )
            ]
        return []
    if kind != "RollingUpdate":
        shown = fe.as_json({"Type": kind, "RollingUpdate": None})
        return [fe.not_supported("spec.strategy", shown, ("Recreate", "RollingUpdate"))]
    out: list[FieldError] = []
    for name in ("maxUnavailable", "maxSurge"):
        out += check_count_or_share(dig(rolling, name), f"spec.strategy.rollingUpdate.{name}")
    where = "spec.strategy.rollingUpdate.maxUnavailable"
    out += check_share(dig(rolling, "maxUnavailable"), where)
    if (
        not out
        and not count_or_share(dig(rolling, "maxUnavailable"))
        and not count_or_share(dig(rolling, "maxSurge"))
    ):
        out.append(
            fe.invalid(where, dig(rolling, "maxUnavailable"), "may not be 0 when `maxSurge` is 0")
        )
    return out


KIND: Final = ResourceType(
    group="apps",
    version="v1",
    kind="Deployment",
    plural="deployments",
    short_names=("deploy",),
    categories=ALL,
    subresources=(SCALE, STATUS),
    schema="apps.v1.Deployment",
    printer=printer_of(
        NAME,
        READY,
        Column(
            "Up-to-date",
            "Number of pods with the desired template spec.",
            cell=integer_at("status", "updatedReplicas"),
        ),
        Column(
            "Available",
            "Number of available pods (ready for at least minReadySeconds).",
            cell=integer_at("status", "availableReplicas"),
        ),
        AGE,
        *TEMPLATE,
        SELECTOR,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=advise_template,
        immutable=(IMMUTABLE_SELECTOR,),
        has_generation=True,
        counts_annotations=True,
        status_metadata=status_metadata_without("labels"),
        validate_status=counts(
            "replicas",
            "observedGeneration",
            "unavailableReplicas",
            "terminatingReplicas",
            "collisionCount",
            updatedReplicas=("replicas",),
            readyReplicas=("replicas",),
            availableReplicas=("replicas", "readyReplicas"),
        ),
    ),
)
