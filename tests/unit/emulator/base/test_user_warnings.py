"""The user's filters can hide or record Podwire's warnings, but not raise them."""

from __future__ import annotations

import inspect
import warnings

import pytest

from podwire.emulator.base.user_warnings import issue_warning


@pytest.mark.parametrize(
    ("action", "count"), [("error", 2), ("always", 2), ("default", 1), ("ignore", 0)]
)
def test_a_filter_decides_how_often_a_warning_is_shown(action: str, count: int) -> None:
    with warnings.catch_warnings(record=True, action=action) as shown:
        for _ in range(2):
            issue_warning("careful", RuntimeWarning)
    found = [(str(each.message), each.category, each.lineno) for each in shown]
    assert found == [("careful", RuntimeWarning, 0)] * count


@pytest.mark.parametrize("action", ["error", "always"])
def test_the_stack_level_selects_the_line_and_the_module(action: str) -> None:
    def library() -> None:
        issue_warning("careful", UserWarning, stacklevel=2)

    with warnings.catch_warnings(record=True, action="ignore") as shown:
        warnings.filterwarnings(action, module=__name__)
        line, _ = inspect.currentframe().f_lineno, library()
    assert [(each.filename, each.lineno) for each in shown] == [(__file__, line)]
