"""The user's filters apply to Podwire's warnings as to any others."""

from __future__ import annotations

import inspect
import warnings

import pytest

from podwire import PodwireWarning
from podwire.emulator.base.user_warnings import defer_warning, deferred_warnings, issue_warning


@pytest.mark.parametrize(("action", "count"), [("always", 2), ("default", 1), ("ignore", 0)])
def test_a_filter_decides_how_often_a_warning_is_shown(action: str, count: int) -> None:
    with warnings.catch_warnings(record=True, action=action) as shown:
        for _ in range(2):
            issue_warning("careful")
    found = [(str(each.message), each.category, each.lineno) for each in shown]
    assert found == [("careful", PodwireWarning, 0)] * count


@pytest.mark.parametrize("category", [Warning, PodwireWarning, RuntimeWarning, UserWarning])
def test_a_filter_can_raise_a_warning(category: type[Warning]) -> None:
    with warnings.catch_warnings(action="ignore"):
        warnings.simplefilter("error", category)
        with pytest.raises(PodwireWarning, match="careful"):
            issue_warning("careful")


def test_the_stack_level_selects_the_line_and_the_module() -> None:
    def library() -> None:
        issue_warning("careful", stacklevel=2)

    with warnings.catch_warnings(record=True, action="ignore") as shown:
        warnings.filterwarnings("always", module=__name__)
        line, _ = inspect.currentframe().f_lineno, library()
    assert [(each.filename, each.lineno) for each in shown] == [(__file__, line)]


def test_a_deferred_warning_is_raised_after_the_work() -> None:
    steps: list[str] = []

    def work() -> None:
        with deferred_warnings():
            defer_warning("careful")
            steps.append("done")

    with warnings.catch_warnings(action="error"):
        defer_warning("about Podwire's own work")
        with pytest.raises(PodwireWarning, match="careful"):
            work()
    assert steps == ["done"]


def test_a_deferred_warning_does_not_replace_an_error() -> None:
    def work() -> None:
        with deferred_warnings():
            defer_warning("careful")
            raise KeyError

    with warnings.catch_warnings(action="error"), pytest.raises(KeyError) as raised:
        work()
    assert raised.value.__notes__ == ["Warning: careful"]
