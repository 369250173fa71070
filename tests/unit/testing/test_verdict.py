"""The rules for the exits of programs, and the argument ``may_fail``."""

from __future__ import annotations

import math
from typing import Any

import pytest

from podwire import UsageError
from podwire.testing.instances.verdict import Expected, Period, Run, judge_exits


def ran(began_at: float, ended_at: float = math.inf, code: int | None = None) -> Run:
    """Return a run that is ready after a second, unless it has ended by then."""
    return Run(began_at, began_at + 1 if ended_at > began_at + 1 else math.inf, ended_at, code)


def fault(began_at: float, ended_at: float, *, is_destructive: bool = False) -> list[Period]:
    period = Period(began_at)
    period.heal(ended_at, is_destructive=is_destructive)
    return [period]


@pytest.mark.parametrize(
    ("runs", "options", "verdict"),
    [
        ([ran(0, 50, 3), ran(51)], {}, "unexcused"),
        ([ran(0, 50, 0), ran(51, 60, 143), ran(61, 70, None)], {}, ""),
        ([ran(0, 101, 3)], {}, ""),
        ([ran(0, 50, 3)], {"awaited_at": 50}, ""),
        ([ran(0, 50, 3), ran(51, 60, 3)], {"awaited_at": 55}, "unexcused"),
        ([ran(0, 50, 3)], {"expected": Expected.of(3, "run")}, ""),
        ([ran(0, 50, 3)], {"expected": Expected.of(4, "run")}, "unexcused"),
        ([ran(0, 0.5, 3), ran(1)], {}, ""),
        ([ran(0, 0.5, 3), ran(1, 1.5, 0)], {}, ""),
        ([ran(0, 0.5, 3)], {}, "unrecovered"),
        ([ran(0, 0.5, 3), ran(98.5)], {}, "unrecovered"),
        ([ran(0, 0.5, 3), ran(1, 50, 3), ran(51)], {}, "unexcused"),
        ([ran(0, 50, 3), ran(51)], {"faults": fault(49, 55)}, ""),
        ([ran(0, 50, 3)], {"faults": [Period(49)]}, "unrecovered"),
        ([ran(0, 50, 3), ran(51)], {"faults": fault(51, 55)}, "unexcused"),
        ([ran(0, 50, 3), ran(51)], {"faults": fault(48, 49)}, ""),
        ([ran(0, 50, 3), ran(51)], {"faults": fault(40, 41)}, "unexcused"),
        ([ran(0, 50, 3), ran(51)], {"faults": fault(30, 41)}, ""),
        ([ran(0, 50, 3), ran(51)], {"faults": fault(40, 41, is_destructive=True)}, ""),
        # The last run must outlast the restart that has failed.
        ([ran(0, 80, 3), ran(81, 86, 3), ran(90)], {"faults": fault(79, 87)}, "unrecovered"),
    ],
)
def test_exits(runs: list[Run], options: dict[str, Any], verdict: str) -> None:
    exits = judge_exits(runs, 100, **options)
    assert "".join(name for name, found in exits._asdict().items() if found) == verdict


@pytest.mark.parametrize(
    ("method", "value"),
    [
        *(("serve", each) for each in (True, None, "3", 0, 143, 256, -9, SystemExit, KeyError())),
        ("serve", (3, int)),
        ("call", 3),
        ("call", KeyError),
        ("call", Exception),
        ("run", AssertionError),
    ],
)
def test_a_value_without_an_effect_is_rejected(method: Any, value: object) -> None:
    with pytest.raises(UsageError, match=f"{method}: may_fail cannot be"):
        Expected.of(value, method)
