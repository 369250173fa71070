"""DaemonSet: a pod on every node (pkg/registry/apps/daemonset)."""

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
    labels_at,
    number,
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
    set_template_defaults,
    validate_not_negative,
    validate_selected_template,
)
from podwire.emulator.kube.apimachinery.objects import dig, set_default, sub
from podwire.emulator.kube.apimachinery.resources import ALL, STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_STRATEGIES: Final = ("RollingUpdate", "OnDelete")
_TEMPLATE_GENERATION: Final = "deprecated.daemonset.template.generation"
# Of an int64; releases before 0.2.0 stored whatever a client wrote into the annotation.
_MAX_DIGITS: Final = 19
_COUNTS: Final = (
    "currentNumberScheduled",
    "desiredNumberScheduled",
    "numberMisscheduled",
    "numberReady",
)


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_template_defaults(spec)
    strategy = sub(spec, "updateStrategy")
    if not strategy.get("type"):
        strategy["type"] = "RollingUpdate"
    if strategy["type"] == "RollingUpdate":
        rolling = sub(strategy, "rollingUpdate")
        set_default(rolling, "maxUnavailable", 1)
        set_default(rolling, "maxSurge", 0)
    set_default(spec, "revisionHistoryLimit", 10)


def _prepare_for_create(obj: Object) -> None:
    annotations = sub(sub(obj, "metadata"), "annotations")
    annotations[_TEMPLATE_GENERATION] = "1"


def _count_templates(new: Object, old: Object | None) -> list[FieldError]:
    """Count the changes of the template in an annotation, which clients cannot change."""
    if old is None:
        return []
    previous = dig(old, "metadata", "annotations", _TEMPLATE_GENERATION) or ""
    count = int(previous) if previous.isdecimal() and len(previous) < _MAX_DIGITS else 1
    if new["spec"]["template"] != dig(old, "spec", "template"):
        count += 1
    sub(new["metadata"], "annotations")[_TEMPLATE_GENERATION] = str(count)
    return []


def _validate_strategy(strategy: Object) -> list[FieldError]:
    kind, rolling = strategy.get("type"), strategy.get("rollingUpdate") or {}
    if kind not in _STRATEGIES:
        shown = fe.as_json({"Type": kind, "RollingUpdate": None})
        return [fe.not_supported("spec.updateStrategy", shown, _STRATEGIES)]
    if kind == "OnDelete":
        return []
    where, out = "spec.updateStrategy.rollingUpdate", []
    for key in ("maxUnavailable", "maxSurge"):
        value = rolling.get(key)
        out += check_count_or_share(value, f"{where}.{key}") + check_share(value, f"{where}.{key}")
    away, more = count_or_share(rolling.get("maxUnavailable")), rolling.get("maxSurge")
    if away and count_or_share(more):
        text = "may not be set when maxUnavailable is non-zero"
        out.append(fe.invalid(f"{where}.maxSurge", more, text))
    elif not away and not count_or_share(more):
        out.append(fe.required(f"{where}.maxUnavailable", "cannot be 0 when maxSurge is 0"))
    return out


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    return [
        *validate_own_selector(spec, "daemonset"),
        *validate_selected_template(spec, "DaemonSet"),
        *_validate_strategy(spec.get("updateStrategy") or {}),
        *validate_not_negative(spec, "minReadySeconds", "revisionHistoryLimit"),
    ]


def _prepare_status(new: Object, old: Object, _: float) -> None:
    if count := dig(old, "metadata", "annotations", _TEMPLATE_GENERATION):
        sub(new["metadata"], "annotations").setdefault(_TEMPLATE_GENERATION, count)


KIND: Final = ResourceType(
    group="apps",
    version="v1",
    kind="DaemonSet",
    plural="daemonsets",
    short_names=("ds",),
    categories=ALL,
    subresources=(STATUS,),
    schema="apps.v1.DaemonSet",
    printer=printer_of(
        NAME,
        number(
            "Desired",
            "The number of nodes that should be running the daemon pod.",
            integer_at("status", "desiredNumberScheduled"),
        ),
        number(
            "Current",
            "The number of nodes that are running at least 1 daemon pod.",
            integer_at("status", "currentNumberScheduled"),
        ),
        number(
            "Ready",
            "Nodes that should be running the pod and have it ready.",
            integer_at("status", "numberReady"),
        ),
        number(
            "Up-to-date",
            "The number of nodes running the updated daemon pod.",
            integer_at("status", "updatedNumberScheduled"),
        ),
        number(
            "Available",
            "Nodes that have the daemon pod available.",
            integer_at("status", "numberAvailable"),
        ),
        Column(
            "Node Selector",
            "Selector which must match a node's labels.",
            cell=labels_at("spec", "template", "spec", "nodeSelector"),
        ),
        AGE,
        *TEMPLATE,
        SELECTOR,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        prepare_for_create=_prepare_for_create,
        begin=_count_templates,
        validate=_validate,
        advise=advise_template,
        immutable=(IMMUTABLE_SELECTOR,),
        has_generation=True,
        prepare_status=_prepare_status,
        validate_status=counts(
            *_COUNTS,
            "observedGeneration",
            "updatedNumberScheduled",
            "numberAvailable",
            "numberUnavailable",
            "collisionCount",
        ),
        zero_values={"status": dict.fromkeys(_COUNTS, 0)},
    ),
)
