"""PriorityClass (pkg/registry/scheduling/priorityclass)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    integer_at,
    printer_of,
    text_at,
)
from podwire.emulator.kube.apimachinery.objects import name_of, set_default
from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType, Strategy
from podwire.emulator.kube.apimachinery.status import forbidden

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Lister

# HighestUserDefinablePriority
MAX_VALUE: Final = 1_000_000_000
_POLICIES: Final = ("PreemptLowerPriority", "Never")
# What every cluster has (pkg/apis/scheduling/types.go): values and descriptions.
SYSTEM_CLASSES: Final = {
    "system-cluster-critical": (
        2_000_000_000,
        "Used for system critical pods that must run in the cluster, but can be moved to another "
        "node if necessary.",
    ),
    "system-node-critical": (
        2_000_001_000,
        "Used for system critical pods that must not be moved from their current node.",
    ),
}


def _set_defaults(obj: Object) -> None:
    set_default(obj, "preemptionPolicy", "PreemptLowerPriority")


def _validate(obj: Object) -> list[FieldError]:
    name, value = name_of(obj), obj.get("value") or 0
    if name.startswith("system-"):
        if name in SYSTEM_CLASSES and value == SYSTEM_CLASSES[name][0]:
            return []
        text = "priority class names with 'system-' prefix are reserved for system use only"
        return [fe.forbidden("metadata.name", text)]
    out: list[FieldError] = []
    if isinstance(value, int) and value > MAX_VALUE:
        text = f"maximum allowed value of a user defined priority is {MAX_VALUE}"
        out.append(fe.forbidden("value", text))
    out += fe.one_of("preemptionPolicy", obj.get("preemptionPolicy"), _POLICIES)
    return out


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    if (new.get("value") or 0) == (old.get("value") or 0):
        return []
    return [fe.forbidden("value", "may not be changed in an update.")]


def _admit(obj: Object, old: Object, lister: Lister) -> None:
    """Raise StatusError 403 if a class becomes the second default."""
    if not obj.get("globalDefault") or old.get("globalDefault"):
        return
    for other in lister.all(KIND):
        if other.get("globalDefault"):
            text = f"PriorityClass {name_of(other)} is already marked as default. "
            text += "Only one default can exist"
            raise forbidden("priorityclasses", "scheduling.k8s.io", name_of(obj), text)


KIND: Final = ResourceType(
    group="scheduling.k8s.io",
    version="v1",
    kind="PriorityClass",
    plural="priorityclasses",
    namespaced=False,
    short_names=("pc",),
    schema="scheduling.v1.PriorityClass",
    printer=printer_of(
        NAME,
        Column("Value", "The value of this priority class.", cell=integer_at("value")),
        Column(
            "Global-Default",
            "Whether this is the default priority class.",
            cell=lambda obj, _: bool(obj.get("globalDefault")),
        ),
        AGE,
        Column(
            "PreemptionPolicy", "The policy for preempting pods.", cell=text_at("preemptionPolicy")
        ),
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        validate_update=_validate_update,
        immutable=(Immutable("preemptionPolicy"),),
        admit=lambda obj, lister, _: _admit(obj, {}, lister),
        admit_update=_admit,
        has_generation=True,
        zero_values={"value": 0},
    ),
)
