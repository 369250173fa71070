"""Which run a replay reports, how it recognizes its failure, and how it words the result."""

from __future__ import annotations

import runpy
from typing import TYPE_CHECKING, Any

import pytest

from podwire import UsageError
from podwire.testing.search import verdicts
from podwire.testing.search.core.generator import Targets
from podwire.testing.search.core.neighbors import MAX_NEIGHBORS
from podwire.testing.search.core.scope import Scope
from podwire.testing.search.core.steps import SECOND, Step
from podwire.testing.search.failure import Failure
from podwire.testing.search.replay_file import Replay, read_replay
from podwire.testing.search.reproduction import Reproduction, reproduce
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

RECORDED = Failure("AssertionError", "test_a.py", 5, "test_b", "assert is_safe")
OTHER = Failure("KeyError", "app.py", 9, "handle", "orders[key]")
STEP = Step(SECOND, SECOND, "crash", ("db-0",))
REPLAY = Replay((STEP,), "test_a.py::test_b", 7, podwire="1.0", failure=RECORDED)
SCOPE = Scope(Targets(programs=("db-0", "db-1")), ("crash",))
ALL_RUNS = 1 + MAX_NEIGHBORS


def outcome(error: Failure | None = None, **fields: Any) -> Outcome:
    empty: dict[str, Any] = dict.fromkeys(Outcome._fields, ())
    given = {"failure": str(error or ""), "error": error, "virtual_s": 10, "scopes": (SCOPE,)}
    return Outcome(**empty | given | fields)


class ScriptedWorkers:
    """Gives the first runs the listed outcomes, and lets all others pass."""

    def __init__(self, outcomes: Iterable[Outcome | Died]) -> None:
        self._outcomes = iter(outcomes)
        self.runs: list[Run] = []

    def results(self, runs: Iterable[Run], **_: object) -> Iterator[tuple[Run, Outcome | Died]]:
        for run in runs:
            self.runs.append(run)
            yield run, next(self._outcomes, outcome())


def attempt(*outcomes: Outcome | Died, replay: Replay = REPLAY) -> tuple[Reproduction, list[Run]]:
    workers: Any = ScriptedWorkers(outcomes)
    return reproduce(workers, replay, None), workers.runs


@pytest.mark.parametrize(
    "first", [outcome(RECORDED), outcome(OTHER), outcome(is_skipped=True), Died("killed")]
)
def test_neighbors_run_only_if_the_exact_run_passes(first: Outcome | Died) -> None:
    found, (run,) = attempt(first)
    assert found == Reproduction(run, first)
    assert (run.choice.seed, run.choice.steps) == (7, (STEP,))


def test_a_pass_counts_all_runs_and_limits_those_of_the_neighbors() -> None:
    found, runs = attempt()
    assert found == Reproduction(runs[0], outcome(), passed=ALL_RUNS)
    assert {run.limit_s for run in runs[1:]} == {4 * 10 + 600}


def test_the_recorded_failure_is_preferred_to_an_earlier_different_one() -> None:
    found, runs = attempt(outcome(), outcome(OTHER), outcome(RECORDED._replace(line=50)))
    assert (found.run, runs[3:]) == (runs[2], runs[:1])


@pytest.mark.parametrize("last", [outcome(OTHER), Died("killed")])
def test_otherwise_the_first_different_failure_is_reported(last: Outcome | Died) -> None:
    found, runs = attempt(outcome(), outcome(OTHER), last)
    assert (found.run, found.differences) == (runs[1], ("db-1 instead of db-0",))


def test_any_failure_ends_the_replay_of_an_old_file() -> None:
    found, runs = attempt(outcome(), outcome(OTHER), replay=REPLAY._replace(failure=None))
    assert (found.outcome, runs[2:]) == (outcome(OTHER), runs[:1])


def test_a_neighbor_is_not_blamed_if_the_exact_run_now_fails_too() -> None:
    found, runs = attempt(outcome(), outcome(RECORDED), outcome(OTHER))
    assert found == Reproduction(runs[0], outcome(OTHER), has_leftovers=True)


def test_a_neighbor_that_ends_abnormally_is_reported() -> None:
    assert attempt(outcome(), Died("killed"))[0].outcome == Died("killed")


def test_a_run_does_not_count_if_it_is_skipped_or_its_own_block_forbids_its_fault() -> None:
    narrow = SCOPE._replace(targets=Targets(programs=("db-0",)))
    found, _ = attempt(outcome(), outcome(RECORDED, scopes=(narrow,)), outcome(is_skipped=True))
    assert (found.differences, found.passed) == ((), ALL_RUNS - 2)


def test_a_fault_that_the_test_cannot_have_gets_no_neighbors() -> None:
    found, _ = attempt(outcome(scopes=(SCOPE._replace(kinds=("cut",)),)))
    assert (found.passed, found.forbidden) == (1, (STEP,))
    found, _ = attempt(outcome(OTHER, scopes=(SCOPE._replace(kinds=("cut",)),)))
    assert (found.passed, found.forbidden) == (0, (STEP,))
    assert attempt(outcome(scopes=()))[0].passed == 1


PROGRAM = """\
import json
def check(order):
    assert order != "lost", 'lost'
    assert order != "twice"
    json.loads(order)
"""


def failure_in(file: Path, source: str, order: str) -> Failure:
    file.parent.mkdir()
    file.write_text(source)
    with pytest.raises((AssertionError, ValueError)) as raised:
        runpy.run_path(str(file))["check"](order)
    return Failure.of(ExceptionGroup("tasks", [raised.value]))


def test_a_failure_is_recognized_in_another_checkout_after_edits(tmp_path: Path) -> None:
    recorded = failure_in(tmp_path / "a/app.py", PROGRAM, "lost")
    assert recorded == (
        "AssertionError",
        "app.py",
        3,
        "check",
        """assert order != "lost", 'lost'""",
    )
    edited = "\n" + PROGRAM.replace(", 'lost'", ',"lost"')
    assert recorded.matches(failure_in(tmp_path / "b/app.py", edited, "lost"))
    # Another assertion has moved to the recorded line.
    shorter = PROGRAM.removeprefix("import json\n")
    assert not recorded.matches(failure_in(tmp_path / "c/app.py", shorter, "twice"))
    for field in ("type", "file", "function"):
        assert not recorded.matches(recorded._replace(**{field: "other"}))


def test_a_failure_in_a_library_is_placed_at_the_users_call(tmp_path: Path) -> None:
    failure = failure_in(tmp_path / "a/app.py", PROGRAM, "{")
    assert str(failure) == "JSONDecodeError at app.py:5 in check"
    assert str(Failure.of(KeyError())) == "KeyError"


def test_a_failure_in_podwire_names_none_of_its_files_or_modules() -> None:
    """They can move, and a stored failure must still match."""
    with pytest.raises(UsageError) as caught:
        read_replay("missing.yaml")
    failure = Failure.of(caught.value)
    assert (failure.type, failure.file) == ("UsageError", "test_reproduction.py")


def test_the_report_of_a_failure_compares_it_with_the_file() -> None:
    assert verdicts.failed("f", REPLAY, RECORDED, (), "1.0") == f"f still fails: {RECORDED}."
    different = verdicts.failed("f", REPLAY, OTHER, ("b instead of a",), "2.0")
    assert "still fails" not in different
    for part in ("different failure", RECORDED.code, OTHER.code, "b instead of a", "Podwire 1.0"):
        assert part in different
    assert "does not record" in verdicts.failed("f", Replay(()), OTHER, (), "1.0")


@pytest.mark.parametrize(
    ("release", "origin"),
    [
        ("2.0", ""),
        ("1.0", " (Podwire 1.0 wrote the file, and this is 2.0)"),
        (None, " (the file does not record which release of Podwire wrote it)"),
    ],
)
def test_another_release_is_named_if_the_failure_is_not_reproduced(
    release: str | None, origin: str
) -> None:
    replay = REPLAY._replace(podwire=release)
    assert verdicts.not_reproduced("f", replay, 2, "2.0").endswith(f"in 2 runs{origin}")
    assert f"the recorded one{origin}.\n" in verdicts.failed("f", replay, OTHER, (), "2.0")
    assert verdicts.failed("f", replay, RECORDED, (), "2.0") == f"f still fails: {RECORDED}."


def test_the_report_of_a_pass_has_the_runs_and_what_weakens_them() -> None:
    plain = f"f: {RECORDED} was not reproduced in 25 runs"
    assert verdicts.not_reproduced("f", REPLAY, 25, "1.0") == plain
    remarks = verdicts.not_permitted([STEP])
    old = verdicts.not_reproduced("f", Replay(()), 1, "1.0", remarks=remarks)
    for part in ("in 1 run ", "crash: db-0}, which chaos() does not permit"):
        assert part in old
    assert verdicts.not_permitted([]) == []
