"""Compiles and evaluates ValidatingAdmissionPolicies and match conditions.

Source: k8s.io/apiserver/pkg/admission/plugin/{policy/validating,webhook/matchconditions}.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.cel.program import Budget
from podwire.emulator.kube.apimachinery.cel.values import CelError, TooMuchWorkError
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.expressions import (
    MAX_MESSAGE,
    compiled,
    variables_of,
)
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.status import StatusError, forbidden

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.apiserver.admission.core.request import AdmissionRequest
    from podwire.emulator.kube.apimachinery.objects import Object

# HTTP's code for the reasons that a policy may give.
_CODES: Final = {"Unauthorized": 401, "Forbidden": 403, "RequestEntityTooLarge": 413}


class Denial(NamedTuple):
    """A validation that is not fulfilled."""

    message: str
    reason: str = ""


class ConditionError(Exception):
    """A match condition that cannot be evaluated."""


class Variables:
    """``variables`` of a policy: each is evaluated when it is first asked for."""

    cel_type = "object"

    def __init__(self, given: tuple[tuple[str, str], ...], names: Object, budget: Budget) -> None:
        """``given`` are their names and expressions, which may use those before."""
        self._programs = {
            name: compiled(expression, given[:i]) for i, (name, expression) in enumerate(given)
        }
        self._names = names
        self._budget = budget
        self._known: dict[str, Any] = {}

    def cel_member(self, name: str) -> Any:
        if name not in self._known:
            if name not in self._programs:
                raise CelError(f"no such key: {name}")
            self._known[name] = self._programs[name].evaluate(self._names, self._budget)
        return self._known[name]


def conditions_fit(conditions: Iterable[Object], names: Object) -> bool:
    """Whether all match conditions hold; ConditionError if none is false and one fails."""
    budget = Budget()
    error: ConditionError | None = None
    for condition in conditions:
        try:
            if compiled(str(condition.get("expression"))).evaluate(names, budget) is not True:
                return False
        except (CelError, TooMuchWorkError) as problem:
            error = error or ConditionError(
                f"expression '{condition.get('expression')}' resulted in error: {problem}"
            )
    if error is not None:
        raise error
    return True


def refusals(policy: Object, names: Object) -> list[Denial]:
    """What a policy has against a request; ``names`` are the variables of its expressions."""
    spec = policy.get("spec") or {}
    fails = spec.get("failurePolicy") != "Ignore"
    try:
        if not conditions_fit(items(spec, "matchConditions"), names):
            return []
    except ConditionError as error:
        return [Denial(str(error))] if fails else []
    given, budget = variables_of(spec), Budget()
    names = dict(names)
    names["variables"] = Variables(given, names, budget)
    found: list[Denial] = []
    for validation in items(spec, "validations"):
        expression = str(validation.get("expression") or "").strip()
        try:
            if compiled(expression, given).evaluate(names, budget) is True:
                continue
        except (CelError, TooMuchWorkError) as error:
            if fails:
                text = f"expression '{expression}' resulted in error: {error}"
                found.append(Denial(text))
            continue
        text = _message(validation, names, budget, given) or str(validation.get("message") or "")
        reason = str(validation.get("reason") or "Invalid")
        found.append(Denial(text.strip() or f"failed expression: {expression}", reason))
    return found


def _message(
    validation: Object, names: Object, budget: Budget, given: tuple[tuple[str, str], ...]
) -> str:
    if not validation.get("messageExpression"):
        return ""
    try:
        program = compiled(str(validation["messageExpression"]), given)
        text = str(program.evaluate(names, budget)).strip()
    except (CelError, TooMuchWorkError):
        return ""
    return "" if "\n" in text or len(text) > MAX_MESSAGE else text


def denied_error(
    request: AdmissionRequest, policy: str, binding: str, denial: Denial
) -> StatusError:
    """The answer to a request that a policy denies."""
    by = f"ValidatingAdmissionPolicy '{policy}'"
    by += f" with binding '{binding}'" if binding else ""
    text = f"{by} denied request: {denial.message}"
    resource, reason = request.resource, denial.reason or "Invalid"
    error = forbidden(resource.plural, resource.group, request.name, text)
    details = {**(error.details or {}), "causes": [{"message": text}]}
    return StatusError(_CODES.get(reason, 422), reason, error.message, details)
