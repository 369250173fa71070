"""PriorityLevelConfiguration (pkg/registry/flowcontrol/prioritylevelconfiguration)."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.kinds.flowcontrol.advice import advise
from podwire.emulator.kube.apimachinery.kinds.statuses import validate_condition_types
from podwire.emulator.kube.apimachinery.objects import (
    dig,
    name_of,
    set_default,
    sub,
)
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# A level's type, and its default number of shares.
_SHARES: Final = {"Exempt": 0, "Limited": 30}
_QUEUING: Final = {"queues": 64, "handSize": 8, "queueLengthLimit": 50}
_RESPONSES: Final = ("Queue", "Reject")
_MAX_QUEUES: Final = 10_000_000
# The bits of a flow's hash, which chooses its queues (shufflesharding.MaxHashBits).
_HASH_BITS: Final = 60


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    for kind, shares in _SHARES.items():
        if (level := spec.get(kind.lower())) is not None:
            set_default(level, "nominalConcurrencyShares", shares)
            set_default(level, "lendablePercent", 0)
    if (queuing := dig(spec, "limited", "limitResponse", "queuing")) is not None:
        queuing.update({key: value for key, value in _QUEUING.items() if not queuing.get(key)})


def _validate(obj: Object) -> list[FieldError]:
    spec, out = obj["spec"], []
    kind = spec.get("type") or ""
    if (kind == "Exempt") != (name_of(obj) == "exempt"):
        text = "must be 'Exempt' if and only if `name` is 'exempt'"
        out.append(fe.invalid("spec.type", kind, text))
    if kind not in _SHARES:
        return [*out, fe.not_supported("spec.type", kind, tuple(_SHARES))]
    out += [
        fe.forbidden(f"spec.{other.lower()}", f"may only be set when `type` is '{other}'")
        for other in _SHARES
        if other != kind and other.lower() in spec
    ]
    level, where = spec.get(kind.lower()), f"spec.{kind.lower()}"
    if level is None:
        return out if kind == "Exempt" else [*out, fe.required(where)]
    for key in ("nominalConcurrencyShares", "borrowingLimitPercent"):
        if level.get(key, 0) < 0:
            out.append(fe.invalid(f"{where}.{key}", level[key], fe.NEGATIVE))
    if not 0 <= level["lendablePercent"] <= 100:
        text = "must be between 0 and 100, inclusive"
        out.append(fe.invalid(f"{where}.lendablePercent", level["lendablePercent"], text))
    if kind == "Limited":
        out += _validate_response(level.get("limitResponse") or {}, f"{where}.limitResponse")
    return out


def _validate_response(response: Object, where: str) -> list[FieldError]:
    kind, queuing, at = response.get("type") or "", response.get("queuing"), f"{where}.queuing"
    if kind not in _RESPONSES:
        return [fe.not_supported(f"{where}.type", kind, _RESPONSES)]
    if kind == "Reject":
        return [] if queuing is None else [fe.forbidden(at, "may only be set for type 'Queue'")]
    if queuing is None:
        return [fe.required(at, "must be set for type 'Queue'")]
    wrong = {key: "must be positive" for key in _QUEUING if queuing[key] <= 0}
    queues, hand = queuing["queues"], queuing["handSize"]
    if queues > _MAX_QUEUES:
        wrong["queues"] = f"must not be greater than {_MAX_QUEUES}"
    if hand > max(queues, 0):
        wrong["handSize"] = f"must not be greater than `queues` ({queues})"
    elif hand > 0 and math.ceil(math.log2(queues) * hand) > _HASH_BITS:
        wrong["handSize"] = f"needs more than {_HASH_BITS} bits to choose among {queues} queues"
    return [fe.invalid(f"{at}.{key}", queuing[key], text) for key, text in wrong.items()]


def _row(obj: Object, now: float) -> list[Any]:
    limited = dig(obj, "spec", "limited") or {}
    queuing = dig(limited, "limitResponse", "queuing") or {}
    return [
        name_of(obj),
        dig(obj, "spec", "type"),
        limited.get("nominalConcurrencyShares", "<none>"),
        *(queuing.get(key, "<none>") for key in _QUEUING),
        age_of(obj, now),
    ]


KIND: Final = ResourceType(
    group="flowcontrol.apiserver.k8s.io",
    version="v1",
    kind="PriorityLevelConfiguration",
    plural="prioritylevelconfigurations",
    namespaced=False,
    subresources=(STATUS,),
    schema="flowcontrol.v1.PriorityLevelConfiguration",
    printer=Printer(
        (
            NAME,
            Column("Type", "Whether requests of this level are limited."),
            Column("NominalConcurrencyShares", "The level's share of the server's concurrency."),
            Column("Queues", "The number of queues."),
            Column("HandSize", "The number of queues that a flow may use."),
            Column("QueueLengthLimit", "The number of requests that may wait in a queue."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=advise,
        has_generation=True,
        status_metadata=(),
        validate_status=validate_condition_types,
    ),
)
