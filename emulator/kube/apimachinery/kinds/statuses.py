"""What the statuses of several kinds share: counts, amounts, conditions and phases."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.amounts import check_amounts
from podwire.emulator.kube.apimachinery.names import qualified_name
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

CONDITION_STATES: Final = ("False", "True", "Unknown")
_REASON: Final = "[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?"


def counts(*names: str, **limits: tuple[str, ...]) -> Callable[[Object, Object], list[FieldError]]:
    """Return a ``validate_status`` for numbers that cannot be negative.

    ``limits`` names more such numbers, each with those that it cannot exceed.
    """
    every = (*names, *limits)

    def validate(new: Object, _: Object) -> list[FieldError]:
        status = new["status"]
        out = [
            fe.invalid(f"status.{name}", status[name], fe.NEGATIVE)
            for name in every
            if status.get(name, 0) < 0
        ]
        for name, others in limits.items():
            count = status.get(name, 0)
            out += [
                fe.invalid(f"status.{name}", count, f"cannot be greater than status.{other}")
                for other in others
                if count > status.get(other, 0)
            ]
        return out

    return validate


# Of a ReplicaSet and a ReplicationController.
validate_replica_counts: Final = counts(
    "replicas",
    "observedGeneration",
    "terminatingReplicas",
    fullyLabeledReplicas=("replicas",),
    readyReplicas=("replicas",),
    availableReplicas=("replicas", "readyReplicas"),
)


def amounts(*names: str) -> Callable[[Object, Object], list[FieldError]]:
    """Return a ``validate_status`` for maps of quantities."""
    return lambda new, _: [
        error
        for name in names
        for error in check_amounts(new["status"].get(name), f"status.{name}")
    ]


def default_phase(new: Object, _old: Object, _now: float) -> None:
    """Set the phase of a volume or a claim that has none."""
    new["status"]["phase"] = new["status"].get("phase") or "Pending"


def validate_condition_types(new: Object, _: Object) -> list[FieldError]:
    """Require a distinct type of each condition."""
    return _duplicates(new) + [
        fe.required(f"status.conditions[{i}].type", "must not be empty")
        for i, condition in enumerate(items(new, "status", "conditions"))
        if not condition.get("type")
    ]


def validate_conditions(new: Object, _: Object) -> list[FieldError]:
    """Validate conditions of the type ``meta.v1.Condition``."""
    out = _duplicates(new)
    for i, condition in enumerate(items(new, "status", "conditions")):
        where = f"status.conditions[{i}]"
        out += fe.checked(f"{where}.type", condition.get("type", ""), qualified_name)
        out += fe.one_of(f"{where}.status", condition.get("status", ""), CONDITION_STATES)
        if (generation := condition.get("observedGeneration", 0)) < 0:
            out.append(fe.invalid(f"{where}.observedGeneration", generation, fe.NEGATIVE))
        if not condition.get("lastTransitionTime"):
            out.append(fe.required(f"{where}.lastTransitionTime"))
        out += fe.required_checked(f"{where}.reason", condition.get("reason"), _check_reason)
    return out


def _check_reason(reason: str) -> list[str]:
    if re.fullmatch(_REASON, reason):
        return []
    return [f"must be one word, such as 'MyReason' (regex used for validation is '{_REASON}')"]


def _duplicates(obj: Object) -> list[FieldError]:
    out, seen = [], set()
    for i, condition in enumerate(items(obj, "status", "conditions")):
        if (kind := condition.get("type", "")) in seen:
            out.append(fe.duplicate(f"status.conditions[{i}].type", kind))
        seen.add(kind)
    return out
