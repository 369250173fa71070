"""The search loop with a time budget and shards, on a pool that only pretends to run a test."""

from __future__ import annotations

import gc
import itertools
import sys
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.testing.plugin.search_options import read_budget_s, read_seed, read_shard
from podwire.testing.search import backlog, explorer, summary
from podwire.testing.search.core.generator import Targets
from podwire.testing.search.core.guide import Choice, Guide, Hits
from podwire.testing.search.core.label_calls import SearchedTest
from podwire.testing.search.core.scope import Scope
from podwire.testing.search.core.shards import Shard
from podwire.testing.search.core.steps import Step
from podwire.testing.search.extent import Extent
from podwire.testing.search.packages import source_paths
from podwire.testing.search.runs import Outcome, Run
from podwire.testing.search.tally import Tally

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable
    from pathlib import Path

    from podwire.testing.search.result import Result

CALM = {("app.py", line): Hits((0, line), times=10, is_served=True) for line in range(1, 13)}
PASSED = Outcome("", False, "", (), (1.0,), 1.0, (), (), CALM, {}, frozenset(), False, False)


class Pool:
    """Each run takes a second of ``now``.  One with faults also reaches a rare line."""

    limit_s = 0.0

    def __init__(self, failing: int = 0, on_run: Callable[[Run], None] | None = None) -> None:
        self.now = 0.0
        self.choices: list[Choice] = []
        self._failing = failing
        self._on_run = on_run or (lambda run: self.choices.append(run.choice))

    def monotonic(self) -> float:
        return self.now

    def results(self, jobs: Iterable[Run], **_: Any) -> Generator[tuple[Run, Outcome]]:
        for number, run in enumerate(jobs, 1):
            self.now += 1
            if run.choice.jitter_us is None:
                yield run, PASSED._replace(labels={"retried": False})
                continue
            self._on_run(run)
            at_us = run.choice.seed % 1000
            outcome = PASSED._replace(
                failure="AssertionError" if number == self._failing else "",
                injected=(Step(at_us, 1, "cut", ("app",)),),
                reached=CALM | {("app.py", 100 + at_us % 5): Hits((0, at_us), faults=("cut",))},
                labels={"retried": number % 2 == 0},
            )
            yield run, outcome

    def restore_output(self) -> list[str]:
        return ["log"]


def search(pool: Any, extent: Extent, *, suspects: bool = False) -> tuple[Result, Tally]:
    def conclude(_pool: object, _calm: Run, found: Result, _save: object) -> Result:
        pool.now += 1000
        return found._replace(summary=f"{found.summary} Shrunk.", suspects_leftovers=suspects)

    tally = Tally("missing.py", SearchedTest("test_it"), {})
    mode = explorer.VIRTUAL_TIME._replace(conclude=conclude)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(explorer, "unfrozen_s", pool.monotonic)
        return explorer.explore(pool, extent, None, tally, lambda _: None, mode), tally


def choices(extent: Extent) -> list[Choice]:
    search(pool := Pool(), extent)
    return pool.choices


def own_seed(choice: Choice) -> int:
    """A continued run repeats the seed of an earlier run, and has its own for further faults."""
    return choice.seed if choice.guidance is None else choice.guidance.seed


def test_a_time_budget_only_ends_the_series_of_runs() -> None:
    assert choices(Extent(7, None, budget_s=21)) == choices(Extent(7, 20))


@pytest.mark.parametrize(("runs", "budget_s", "done"), [(3, 60, 3), (60, 4, 3), (60, 0.1, 1)])
def test_the_first_limit_ends_a_search_but_not_before_one_run(
    runs: int, budget_s: float, done: int
) -> None:
    assert len(choices(Extent(0, runs, budget_s))) == done


def test_a_failure_of_the_last_run_is_shrunk_and_counted() -> None:
    result, tally = search(Pool(failing=4), Extent(0, None, budget_s=4.5))
    assert result.summary.startswith("Run 4 (seed ")
    assert result.summary.endswith("failed with 1 fault. Shrunk.")
    assert tally.runs() == {"passed": 3, "failed": 1, "skipped": 0}
    assert tally.faults == {"cut": 4}
    assert tally.labels() == {"retried": 2}


def test_a_search_that_starts_again_after_the_budget_reaches_the_failed_run() -> None:
    result, _ = search(Pool(failing=4), Extent(0, None, budget_s=10), suspects=True)
    assert result.summary.startswith("Run 4 (seed ")


def test_shards_that_are_divided_differently_do_all_runs_once() -> None:
    shards = [
        Shard(index, 3).divided(Shard(worker, workers))
        for index, workers in enumerate((1, 2, 4))
        for worker in range(workers)
    ]
    numbers = [
        shard.number_in_search(number) for shard in shards for number in range(shard.share_of(50))
    ]
    assert sorted(numbers) == [*range(50)]
    seeds = [own_seed(each) for shard in shards for each in choices(Extent(0, 50, shard=shard))]
    assert len(seeds) == len(set(seeds)) == 50
    # Not even equal random numbers give two shards the same seed.
    assert len({shard.own_seed(1000) for shard in shards}) == len(shards)


def test_shards_divide_the_classic_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    names = ("db-0", "db-1", "db-2")
    scope = Scope(Targets(pods=names, programs=names), ("hang",))
    monkeypatch.setitem(globals(), "PASSED", PASSED._replace(scopes=(scope,)))
    parts = [choices(Extent(0, 6, shard=Shard(index, 2))) for index in range(2)]
    assert [[each.classic for each in part] for part in parts] == [[0, 2, None], [1, None, None]]


def test_a_shards_seeds_have_its_remainder_and_its_name_counts_from_one() -> None:
    assert [Shard(1, 3).own_seed(seed) for seed in range(8, 13)] == [7, 10, 10, 10, 13]
    assert str(Shard(1, 3)) == "2/3"


def test_a_shard_without_runs_does_not_claim_any() -> None:
    result, _ = search(Pool(), Extent(0, 2, shard=Shard(2, 3)))
    assert "the other shards have all runs" in result.summary


def sweep_of(shard: Shard, calm: dict[tuple[str, int], Hits] = CALM) -> set[int]:
    guide = Guide(lambda: 0, calm, shard)
    guidances = (guide.choose(number, 0).guidance for number in range(7))
    sweep = next(each for each in guidances if each is not None and each.is_sweep)
    return {line for (_, line), share in sweep.calm.items() if share}


def test_shards_divide_the_sweep_and_begin_with_different_kinds_of_runs() -> None:
    parts = [sweep_of(Shard(index, 3)) for index in range(3)]
    assert sorted(itertools.chain(*parts)) == [*range(1, 13)]
    first = [choices(Extent(0, 3, shard=Shard(index, 3)))[0].guidance for index in range(3)]
    assert [each and each.is_sweep for each in first] == [None, True, False]


def test_shards_share_a_sweep_that_has_too_few_moments_for_each() -> None:
    calm = {site: hits._replace(times=2) for site, hits in CALM.items()}
    parts = [sweep_of(Shard(index, 6), calm) for index in range(6)]
    assert parts[:3] == parts[3:]
    assert sorted(itertools.chain(*parts[:3])) == [*range(1, 13)]


@pytest.mark.thorough("100000")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("runs", [2000, 100_000])
def test_memory_does_not_grow_with_the_runs(runs: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "BATCH_SIZE", 8)
    numbers = itertools.count(1)
    in_use: list[int] = []

    def measure(_: Run) -> None:
        if next(numbers) in (runs // 4, runs):
            gc.collect()  # also empties the interpreter's free lists
            in_use.append(sys.getallocatedblocks())

    search(Pool(on_run=measure), Extent(0, runs))
    # Keeping only the results that wait for the guide would take a block for every run, or more.
    assert in_use[1] - in_use[0] < 1000


def test_a_backlog_keeps_the_order_and_removes_its_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder := tmp_path / "backlog").mkdir()
    monkeypatch.setattr(backlog, "create_directory", lambda: folder)
    queue, taken = backlog.Backlog[int](), []
    for number in range(1000):
        queue.append(number)
        if number % 3:
            taken.append(queue.take())
    assert taken == [*range(666)]
    assert 0 < len([*folder.iterdir()]) <= 334 // backlog.BATCH_SIZE
    queue.close()
    assert not folder.exists()


def test_the_parts_of_a_search_are_summed() -> None:
    passed = summary.Entry(
        test="t.py::test",
        result="passed",
        time="virtual",
        seed=3,
        workers=1,
        seconds=90.04,
        runs={"passed": 5, "failed": 0},
        faults={"cut": 2},
        labels={"retried": 0, "lost": 0},
        coverage={"frozen": {"a": 2, "b": None}},
        traffic={"cut": {"matched": 1, "missed": 2, "unknown": 0}},
        failures=[],
        replay_files=[],
    )
    failed = passed.copy()
    failed.update(result="failed", seconds=3, runs={"passed": 1, "failed": 1})
    failed.update(faults={"cut": 1, "hang": 4}, labels={"retried": 1}, replay_files=["a.yaml"])
    (entry,) = summary.merged([passed, failed])
    assert summary.lines_of(entry) == [
        "t.py::test: failed after 1m30s with seed 3, on 2 workers",
        "  runs: 1 failed, 6 passed",
        "  faults: 4 hang, 3 cut",
        "  label 'lost': never true",
        "  label 'retried': true in 1 run",
        "  replay file: a.yaml",
    ]
    (entry,) = summary.merged([passed, passed | {"coverage": {"frozen": {"a": None, "b": 3}}}])
    assert entry["traffic"] == {"cut": {"matched": 2, "missed": 4, "unknown": 0}}
    assert "  frozen: a, b (for at least 2s)" in summary.lines_of(entry)
    idle = passed | {"runs": {"passed": 0}}
    skipped = idle | {"result": "skipped"}
    for other, result in ((passed, "passed"), (idle, "skipped"), (failed, "failed")):
        assert summary.merged([skipped, other])[0]["result"] == result


def test_valid_options() -> None:
    assert (read_budget_s("90s"), read_budget_s("1h30m")) == (90, 5400)
    assert (read_seed("0"), read_seed("-5")) == (0, -5)
    assert len({read_seed("random") for _ in range(3)}) > 1
    assert (read_shard("1/1"), read_shard("4/4")) == (Shard(), Shard(3, 4))


@pytest.mark.parametrize(
    ("read", "text", "message"),
    [
        *((read_budget_s, text, "positive duration") for text in ("90", "0", "-1s", "1d", "")),
        *((read_seed, text, "'random' or an integer") for text in ("1.5", "Random", "")),
        *((read_shard, text, "expected I/N") for text in ("1", "1/0", "/4", "-1/4")),
        (read_shard, "0/4", "1/4 to 4/4, got 0/4; add 1"),
        (read_shard, "5/4", "1/4 to 4/4, got 5/4$"),
    ],
)
def test_invalid_options(read: Callable[[str], object], text: str, message: str) -> None:
    with pytest.raises(pytest.UsageError, match=message):
        read(text)


def test_the_paths_of_packages_and_modules() -> None:
    assert source_paths("redis.asyncio")[0].endswith("/redis/asyncio/")
    assert source_paths("redis.retry")[0].endswith("/redis/retry.py")


@pytest.mark.parametrize(
    ("name", "message"),
    [
        *((name, "no package") for name in ("PyYAML", "no.such", "redis.retry.x", ".x", "")),
        ("asyncio", "standard library"),
        ("podwire", "cannot guide"),
        ("yaml._yaml", "no Python source"),
    ],
)
def test_packages_that_cannot_guide(name: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        source_paths(name)
