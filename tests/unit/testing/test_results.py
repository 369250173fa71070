"""A failed result cannot pass a test unnoticed."""

from __future__ import annotations

import pytest

from podwire import Completed, FlowResult, Matrix, PodwireError, Reachability, Trace, Verdict
from podwire.testing.commands import MAX_QUOTED_OUTPUT, check_exit_code


def matrix(result: str) -> Matrix:
    return Matrix(("a",), ("b",), {"a": {"b": result}})


def flow(verdict: Verdict) -> FlowResult:
    return FlowResult("default", "a", "b:80", "tcp", "open", verdict, "")


@pytest.mark.parametrize(
    ("good", "failed"),
    [
        (Completed(0, "", ""), Completed(1, "output", "")),
        (Trace(True, (), "", ""), Trace(False, (), "", "")),
        (matrix("ok"), matrix("partial")),
        (flow("open"), flow("blocked")),
        (Reachability(flows=(flow("open"),)), Reachability(flows=(flow("blocked"),))),
    ],
)
def test_the_truth_of_a_result_is_its_verdict(good: object, failed: object) -> None:
    assert (bool(good), bool(failed)) == (True, False)


def test_a_failed_assertion_shows_the_cause() -> None:
    trace = Trace(False, (), "timeout", "", cause="The link is cut")
    with pytest.raises(AssertionError, match="assert <Trace failed: The link is cut>"):
        assert trace
    with pytest.raises(AssertionError, match="assert <Matrix a → b: refused>"):
        assert matrix("refused")


def test_a_failed_command_is_quoted_with_the_end_of_its_output() -> None:
    end = "x" * MAX_QUOTED_OUTPUT
    with pytest.raises(PodwireError) as raised:
        check_exit_code("web", ["cat", "a b"], Completed(2, f"start\n{end}", "\x1b[2Jgone\n"))
    command, stdout, stderr = str(raised.value).splitlines()
    assert (command, stdout) == ("web: cat 'a b' exited with 2", f"  stdout: {end}")
    assert stderr.endswith("gone")
    assert "\x1b" not in stderr
