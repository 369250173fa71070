"""Stored admission policies whose expressions no longer compile."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.apiserver.admission.core.policies import Denial, refusals

INVALID = "'a'.matches('(?=a)')"
VARIABLES = [{"name": "bad", "expression": INVALID}, {"name": "good", "expression": "false"}]


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        ({"validations": [{"expression": INVALID}]}, "compilation error: "),
        ({"matchConditions": [{"name": "a", "expression": INVALID}]}, "compilation error: "),
        (
            {"variables": VARIABLES, "validations": [{"expression": "variables.bad"}]},
            'composited variable "bad" fails to compile',
        ),
    ],
)
def test_the_failure_policy_decides(spec: dict[str, Any], text: str) -> None:
    (denial,) = refusals({"spec": spec}, {})
    assert text in denial.message
    assert refusals({"spec": spec | {"failurePolicy": "Ignore"}}, {}) == []


def test_an_invalid_message_or_unused_variable_does_not_change_the_verdict() -> None:
    validation = {"expression": "variables.good", "messageExpression": INVALID, "message": "no"}
    policy = {"spec": {"variables": VARIABLES, "validations": [validation]}}
    assert refusals(policy, {}) == [Denial("no", "Invalid")]
