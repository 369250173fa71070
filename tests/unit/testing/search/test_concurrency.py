"""How many runs share the host in real time, and what happens to the failure of a starved one."""

from __future__ import annotations

import os
from multiprocessing.connection import Pipe
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.search.core.concurrency import (
    MAX_RUNS,
    Resources,
    Usage,
    fewer_others,
    may_start,
    run_limit,
)
from podwire.testing.search.core.guide import Choice
from podwire.testing.search.realtime import pool as pool_module
from podwire.testing.search.realtime.host_load import IdleCpus, find_resources
from podwire.testing.search.realtime.pool import RealPool
from podwire.testing.search.realtime.reaper import Finished, Phase
from podwire.testing.search.runs import Outcome, Run
from tests.support.search_outcomes import outcome_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from multiprocessing.connection import Connection
    from pathlib import Path

GB = 10**9
LIGHT = Usage(wall_s=10, cpu_s=2.5, memory_bytes=GB // 4)


@pytest.mark.parametrize(
    ("usage", "resources", "limit"),
    [
        (Usage(), Resources(64, None), 1),
        (LIGHT, Resources(2, 16 * GB), 6),
        (LIGHT, Resources(0.5, 16 * GB), 1),
        (LIGHT, Resources(16, 2 * GB), 4),
        (LIGHT, Resources(1000, None), MAX_RUNS),
        (Usage(wall_s=10, cpu_s=30), Resources(2, GB), 1),
        (LIGHT.plus(Usage(wall_s=10, cpu_s=7.5)), Resources(2, 16 * GB), 3),
    ],
)
def test_the_limit_follows_cpu_time_and_memory(
    usage: Usage, resources: Resources, limit: int
) -> None:
    assert run_limit(usage, resources) == limit


def test_usage_adds_times_and_keeps_peaks() -> None:
    assert Usage(1, 2, 30, 0.1).plus(Usage(4, 5, 10, 0.3)) == Usage(5, 7, 30, 0.3)


def test_a_starved_run_is_repeated_with_half_as_many_others() -> None:
    assert [*map(fewer_others, (0, 1, 2, 7))] == [0, 0, 1, 3]


def test_starts_are_staggered_and_wait_for_an_idle_cpu() -> None:
    assert may_start(running=2, starting=0, limit=3, cpus=2, spare_cpus=0.5)
    assert not may_start(running=3, starting=0, limit=3, cpus=2, spare_cpus=0.5)
    assert not may_start(running=2, starting=1, limit=3, cpus=2, spare_cpus=0.5)
    assert may_start(running=2, starting=1, limit=3, cpus=4, spare_cpus=0.5)
    assert not may_start(running=2, starting=0, limit=3, cpus=2, spare_cpus=0.1)
    assert may_start(running=0, starting=0, limit=1, cpus=0.1, spare_cpus=-1)


@pytest.mark.parametrize(
    ("files", "cpus"),
    [
        ({}, 4),
        ({"a/b/cpu.max": "max 100000\n", "a/cpu.max": "150000 100000\n"}, 0.75),
        ({"cpu/cpu.cfs_quota_us": "300000\n", "cpu/cpu.cfs_period_us": "100000\n"}, 1.5),
        ({"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, 4),
    ],
)
def test_two_workers_share_the_least_of_affinity_and_quota(
    files: dict[str, str], cpus: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)))
    host = {"proc/self/cgroup": "0::/a/b\n", "proc/meminfo": "MemAvailable: 1000 kB\n"}
    for name, text in (host | {f"sys/fs/cgroup/{name}": files[name] for name in files}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert find_resources(2, tmp_path) == Resources(cpus, 512_000)


class Host:
    """Replaces the reapers.  Its oldest run ends whenever the pool has nothing else to do."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, fails: Callable[[int, int], bool], starves_from: int
    ) -> None:
        """``fails`` receives a run's seed, and how many others accompanied it."""
        self._fails, self._starves_from = fails, starves_from
        self._running: dict[Connection, tuple[Connection, int]] = {}
        self._others: dict[Connection, int] = {}
        # The same two numbers for each run that has ended.
        self.ended: list[tuple[int, int]] = []
        monkeypatch.setattr(pool_module, "start_reaper", self._start)
        monkeypatch.setattr(pool_module, "wait", self._wait)
        monkeypatch.setattr(os, "waitpid", lambda *_: None)

    def _start(self, run: Run, *_: object) -> tuple[int, Connection]:
        ours, theirs = Pipe()
        theirs.send(Phase.TESTING)
        self._running[ours] = theirs, run.choice.seed
        for each in self._running:
            self._others[each] = max(self._others.get(each, 0), len(self._running) - 1)
        return 0, ours

    def _wait(self, connections: Collection[Connection], _timeout: float) -> list[Connection]:
        if ready := [each for each in connections if each.poll()]:
            return ready
        oldest = next(iter(self._running))
        (theirs, seed), others = self._running.pop(oldest), self._others[oldest]
        self.ended.append((seed, others))
        usage = LIGHT._replace(delay_s=1 if others >= self._starves_from else 0)
        outcome = outcome_of("Bug" if self._fails(seed, others) else "")
        faults: Any = ("a fault",)
        with theirs:
            theirs.send(Finished(outcome._replace(injected=faults), usage))
        return [oldest]

    def others_of(self, seed: int) -> list[int]:
        return [others for each, others in self.ended if each == seed]


def search(count: int, concurrency: int | None = 4) -> tuple[RealPool, list[int]]:
    """Run the seeds below ``count``; return the pool, and the seeds whose failure it reports."""
    execute: Any = None
    pool = RealPool(execute, Resources(2, None), concurrency)
    results = [*pool.results(Run(Choice(seed), limit_s=9) for seed in range(count))]
    assert [run.choice.seed for run, _ in results] == [*range(count)]
    failed = [
        run for run, outcome in results if not isinstance(outcome, Outcome) or outcome.failure
    ]
    return pool, [run.choice.seed for run in failed]


def test_a_failure_that_only_starvation_causes_is_not_reported(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    host = Host(monkeypatch, lambda seed, others: seed == 2 and others >= 1, starves_from=1)
    pool, failed = search(12)
    assert failed == []
    assert host.others_of(2) == [3, 1, 0, 0, 0]
    assert [run.choice.seed for run in pool.discarded] == [2]
    # Later runs were cancelled to make room, and ran again.
    assert len(host.others_of(5)) == 2


@pytest.mark.parametrize(("starves_from", "others"), [(9, [3]), (2, [3, 1]), (0, [3, 1, 0])])
def test_a_real_failure_is_reported_when_it_has_enough_cpu_time_or_is_alone(
    starves_from: int, others: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    host = Host(monkeypatch, lambda seed, _: seed == 2, starves_from)
    pool, failed = search(12)
    assert (failed, host.others_of(2), pool.discarded) == ([2], others, [])


def test_a_failure_can_be_saved_before_its_repetitions(monkeypatch: pytest.MonkeyPatch) -> None:
    host = Host(monkeypatch, lambda _seed, _others: len(host.ended) == 1, starves_from=0)
    execute: Any = None
    pool, run = RealPool(execute, Resources(2, None), 1), Run(Choice(0), limit_s=9)
    reported: list[object] = []
    pool.on_waiting_failure = lambda found: reported.append((len(host.ended), found and found[0]))
    list(pool.results([run, run]))
    assert reported == [(1, run), (4, None)]


def test_a_run_that_is_starved_by_other_programs_must_fail_twice(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    host = Host(monkeypatch, lambda _seed, _others: len(host.ended) == 1, starves_from=0)
    assert search(1)[1] == []


@pytest.mark.parametrize(("idle_cpus", "peak"), [(2, 6), (0.3, 1)])
def test_the_first_run_is_alone_and_the_others_follow_the_load(
    idle_cpus: float, peak: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = Host(monkeypatch, lambda _seed, _others: False, starves_from=9)
    monkeypatch.setattr(IdleCpus, "latest", lambda _: idle_cpus)
    pool, _ = search(12, concurrency=None)
    assert (host.others_of(0), pool.peak) == ([0], peak)
