"""Compiles and evaluates ValidatingAdmissionPolicies and match conditions.

Source: k8s.io/apiserver/pkg/admission/plugin/{policy/validating,webhook/matchconditions}.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.cel.program import Budget, Program
from podwire.emulator.kube.apimachinery.cel.syntax import ExpressionError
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
_FAILURES: Final = (ExpressionError, CelError, TooMuchWorkError)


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
        self._given = given
        self._positions = {name: i for i, (name, _) in enumerate(given)}
        self._names = names
        self._budget = budget
        self._known: dict[str, Any] = {}

    def cel_member(self, name: str) -> Any:
        if name not in self._known:
            self._known[name] = self._program(name).evaluate(self._names, self._budget)
        return self._known[name]

    def _program(self, name: str) -> Program:
        if (i := self._positions.get(name)) is None:
            raise CelError(f"no such key: {name}")
        try:
            return compiled(self._given[i][1], self._given[:i])
        except ExpressionError as error:
            text = f'composited variable "{name}" fails to compile: compilation failed: {error}'
            raise CelError(text) from None


def _failure(expression: str, error: Exception) -> str:
    """Describe an expression that cannot be evaluated; a stored one may not even compile."""
    if isinstance(error, ExpressionError):
        return f"compilation error: compilation failed: {error}"
    return f"expression '{expression}' resulted in error: {error}"


def conditions_fit(conditions: Iterable[Object], names: Object) -> bool:
    """Whether all match conditions hold; ConditionError if none is false and one fails."""
    budget = Budget()
    error: ConditionError | None = None
    for condition in conditions:
        try:
            if compiled(str(condition.get("expression"))).evaluate(names, budget) is not True:
                return False
        except _FAILURES as problem:
            error = error or ConditionError(_failure(str(condition.get("expression")), problem))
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
        except _FAILURES as error:
            if fails:
                found.append(Denial(_failure(expression, error)))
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
    except _FAILURES:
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
