"""A failed result cannot pass a test unnoticed."""

from __future__ import annotations

import warnings

import pytest

from podwire import Completed, Matrix, PodwireError, Trace
from podwire.testing.commands import MAX_QUOTED_OUTPUT, check_exit_code


def matrix(result: str) -> Matrix:
    return Matrix(("a",), ("b",), {"a": {"b": result}})


@pytest.mark.parametrize(
    ("good", "failed", "attribute"),
    [
        (Completed(0, "", ""), Completed(1, "", ""), "exit_code"),
        (Trace(True, (), "", ""), Trace(False, (), "", ""), "delivered"),
        (matrix("ok"), matrix("partial"), "ok"),
    ],
)
def test_only_a_failed_result_warns_and_both_are_true(
    good: object, failed: object, attribute: str
) -> None:
    with warnings.catch_warnings(action="error"):
        assert good
    with pytest.warns(RuntimeWarning, match=rf"test its \.{attribute} instead") as shown:
        assert failed
    assert [each.filename for each in shown] == [__file__]
    assert hasattr(failed, attribute)


def test_a_failed_command_is_quoted_with_the_end_of_its_output() -> None:
    end = "x" * MAX_QUOTED_OUTPUT
    with pytest.raises(PodwireError) as raised:
        check_exit_code("web", ["cat", "a b"], Completed(2, f"start\n{end}", "\x1b[2Jgone\n"))
    command, stdout, stderr = str(raised.value).splitlines()
    assert (command, stdout) == ("web: cat 'a b' exited with 2", f"  stdout: {end}")
    assert stderr.endswith("gone")
    assert "\x1b" not in stderr
