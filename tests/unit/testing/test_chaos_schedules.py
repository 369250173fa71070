"""Drawing, shrinking and storing the schedules of ``chaos()``."""

from __future__ import annotations

import itertools
import random
from typing import TYPE_CHECKING

import pytest

from podwire.testing.search.core.generator import WEIGHTS, Targets, draw_steps
from podwire.testing.search.core.shrinker import shrink
from podwire.testing.search.core.steps import MS, SECOND, Step
from podwire.testing.search.snapshots import DirectorySnapshot

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

TARGETS = Targets(
    pods=("a", "b", "no", "other/deployment/web"),
    nodes=("node-0", "node-1"),
    peers=("node-0", "node-1", "node-2"),
    programs=("a", "b"),
    machines=("node-0",),
    has_dns=True,
    hosts=frozenset({("a", "node-0")}),
)


def drawn(seed: int, until_s: float, length_s: float | None = None) -> tuple[Step, ...]:
    steps = draw_steps(
        random.Random(seed).random, TARGETS, [*filter(TARGETS.allows, WEIGHTS)], length_s
    )
    return tuple(itertools.takewhile(lambda step: step.at_us < until_s * SECOND, steps))


@pytest.mark.parametrize("length_s", [0.05, 600])
def test_faults_occur_in_short_blocks_and_continue_through_long_ones(length_s: float) -> None:
    for seed, known_s in itertools.product(range(20), (None, length_s)):
        steps = drawn(seed, length_s, known_s)
        assert steps
        assert steps[-1].at_us / SECOND > length_s - 200


def test_faults_overlap_but_never_stop_one_program_twice() -> None:
    steps = drawn(1, 3000)
    overlapping = [(a, b) for a, b in itertools.combinations(steps, 2) if b.at_us < a.ends_us]
    assert overlapping
    assert not any(TARGETS.conflict(a, b) for a, b in overlapping)
    assert {step.fault for step in steps} == {"cut", "impair", "crash", "poweroff", "hang", "reset"}


def test_shrinking_keeps_only_what_the_failure_needs() -> None:
    def first_failing(candidates: Iterable[tuple[Step, ...]]) -> tuple[Step, ...] | None:
        for steps in candidates:
            links = [each for each in steps if "x" in each.names and each.for_us > 1500 * MS]
            if links and any(
                each.names & {"y", "node-9"} and each.at_us > 2900 * MS for each in steps
            ):
                return steps
        return None

    needed = (
        Step(1234 * MS, 17 * SECOND, "impair", ("a,x", "b"), (("loss", 30),)),
        Step(3456 * MS, 4300 * MS, "hang", ("node-9",)),
    )
    hosts = [("a", "node-9"), ("y", "node-9")]
    assert shrink((*drawn(3, 60), *needed), first_failing, hosts) == (
        Step(0, 2 * SECOND, "cut", ("x", "b")),
        Step(3 * SECOND, 10 * MS, "hang", ("y",)),
    )


@pytest.mark.parametrize(
    "step",
    [
        Step(0, 10 * MS, "impair", ("a", "b"), (("loss", 30),)),
        Step(0, 10 * MS, "cut", ("a", "b"), (("one_way", True),)),
        Step(0, 10 * MS, "poweroff", ("node-0",)),
        Step(0, 0, "rollout_restart", ("deployment/web",)),
    ],
)
def test_shrinking_introduces_no_kind_of_fault_that_the_test_may_exclude(step: Step) -> None:
    assert shrink((step,), lambda each: next(filter(None, each), None)) == (step,)


def test_shrinking_simplifies_disruptions() -> None:
    def first_failing(candidates: Iterable[tuple[Step, ...]]) -> tuple[Step, ...] | None:
        needed = {"deployment/web", "node-0"}
        return next((each for each in candidates if needed <= {s.places[0] for s in each}), None)

    steps = (
        Step(1234 * MS, 0, "rollout_restart", ("deployment/web",)),
        Step(1500 * MS, 0, "delete_pod", ("db-0",)),
        Step(2345 * MS, 17 * SECOND, "drain", ("node-0",)),
    )
    assert shrink(steps, first_failing, [("a", "node-0")]) == (
        Step(0, 0, "delete_pod", ("deployment/web",)),
        Step(0, 10 * MS, "drain", ("node-0",)),
    )


def test_a_snapshot_restores_files_and_their_descriptors(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    with (log := tmp_path / "folder/log").open("wb", buffering=0) as file:
        file.write(b"start ")
        snapshot = DirectorySnapshot(tmp_path)
        snapshot.release()
        for word in (b"first", b"2nd"):
            snapshot.restore()
            file.write(word)
            assert [*tmp_path.rglob("*")] == [log.parent, log]
            assert log.read_bytes() == b"start " + word
            log.rename(tmp_path / "rotated")
