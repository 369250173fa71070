"""Generates Namespaces, ResourceQuotas, PodDisruptionBudgets and PriorityClasses."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery import labels as label_selectors
from podwire.emulator.kube.apimachinery import quantity
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    Generator,
    new_object,
    non_empty,
    number_or_text,
    parse_pairs,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import Request


def parse_quantities(texts: Sequence[str]) -> dict[str, str]:
    """Return the resource list of ``cpu=0.5,memory=1Gi``; raise UsageError."""
    pairs = parse_pairs(texts, "invalid argument syntax {}, expected <resource>=<value>")
    return {name: quantity.canonical(amount) for name, amount in pairs.items()}


def _quota(request: Request) -> Object:
    args = request.args
    spec = non_empty(hard=parse_quantities(args.all("hard")), scopes=args.all("scopes"))
    return new_object("v1", "ResourceQuota", request.name, spec=spec)


def _disruption_budget(request: Request) -> Object:
    args = request.args
    if not args.text("selector"):
        raise UsageError("a selector must be specified")
    fields = {"min-available": "minAvailable", "max-unavailable": "maxUnavailable"}
    given = [flag for flag in fields if args.text(flag)]
    if not given:
        raise UsageError("one of min-available or max-unavailable must be specified")
    if len(given) > 1:
        raise UsageError("min-available and max-unavailable cannot be both specified")
    (flag,) = given
    if not re.fullmatch(r"[0-9]+%?", args.text(flag)):
        raise UsageError(f"invalid format specified for {flag}")
    spec = {
        "selector": parse_label_selector(args.text("selector")),
        fields[flag]: number_or_text(args.text(flag)),
    }
    return new_object("policy/v1", "PodDisruptionBudget", request.name, spec=spec)


def parse_label_selector(text: str) -> Object:
    """Return the LabelSelector of a selector's query form; raise UsageError."""
    operators = {"in": "In", "notin": "NotIn", "exists": "Exists", "!": "DoesNotExist"}
    labels, expressions = {}, []
    for key, operator, values in label_selectors.parse(text).requirements:
        if operator == "=":
            labels[key] = values[0]
        elif operator in operators:
            expressions.append(
                non_empty(key=key, operator=operators[operator], values=list(values))
            )
        else:
            raise UsageError(f'"{operator}" is not a valid label selector operator')
    return non_empty(matchLabels=labels, matchExpressions=expressions)


def _priority_class(request: Request) -> Object:
    args = request.args
    fields = non_empty(
        globalDefault=args.on("global-default"),
        description=args.text("description"),
        preemptionPolicy=args.text("preemption-policy", "PreemptLowerPriority"),
    )
    value = args.number("value", 0)
    return new_object("scheduling.k8s.io/v1", "PriorityClass", request.name, value=value, **fields)


NAMESPACE: Final = Generator(
    lambda request: new_object("v1", "Namespace", request.name, spec={}), {}
)
QUOTA: Final = Generator(
    _quota, {"hard": Option(), "scopes": Option()}, "[--hard=RESOURCE=AMOUNT,…] [--scopes=SCOPE,…]"
)
DISRUPTION_BUDGET: Final = Generator(
    _disruption_budget,
    dict.fromkeys(("selector", "min-available", "max-unavailable"), Option()),
    "--selector=SELECTOR (--min-available=COUNT | --max-unavailable=COUNT)",
)
PRIORITY_CLASS: Final = Generator(
    _priority_class,
    {
        **dict.fromkeys(("value", "description", "preemption-policy"), Option()),
        "global-default": Option(switch=True),
    },
    "--value=PRIORITY [options]",
)
