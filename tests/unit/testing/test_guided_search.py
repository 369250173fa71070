"""The decisions of a guided search, and the workers that carry them out."""

from __future__ import annotations

import itertools
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

import podwire
from podwire.emulator.net.sim.jitter import Jitter
from podwire.testing.search.core.guide import Choice, Guide, Hits
from podwire.testing.search.core.reactor import (
    BUDGETS,
    MAX_OVERLAP,
    Guidance,
    Reactor,
    class_of,
)
from podwire.testing.search.core.steps import MS, SECOND, Step
from tests.unit.testing.test_chaos_schedules import TARGETS

CALM, HANDLER, DEEP = (("app.py", line) for line in (1, 2, 3))
KINDS = ("cut", "one_way", "loss", "crash", "poweroff", "hang", "reset")
SEEDS = st.integers(0, 2**32)


@given(
    SEEDS,
    st.lists(st.tuples(st.sampled_from([CALM, HANDLER, DEEP]), st.integers(0, 2 * SECOND))),
    st.lists(st.sampled_from(KINDS), min_size=1, unique=True),
    st.sampled_from([None, DEEP]),
)
def test_guided_faults_keep_the_limits_of_random_ones(seed, hits, kinds, focus) -> None:
    guidance = Guidance(0, {CALM: 0.2}, {}, {HANDLER: {"cut here": 1}}, focus)
    reactor = Reactor(random.Random(seed).random, guidance, TARGETS, kinds, 10, ())
    steps, now_us = [], 0
    for site, gap_us in hits:
        now_us += gap_us
        if step := reactor.reached(site, "a", now_us):
            assert step.at_us > now_us
            assert step.fault in {*kinds, "cut", "impair"}
            assert sum(each.ends_us > step.at_us for each in steps) < MAX_OVERLAP
            assert not any(TARGETS.conflict(step, s) for s in steps if s.ends_us > step.at_us)
            steps.append(step)
    assert len(steps) <= max(BUDGETS)


@pytest.mark.parametrize("seed", range(5))
def test_a_site_soon_gets_a_crash_of_its_pod_and_then_other_faults(seed: int) -> None:
    uniform, tried = random.Random(seed).random, {}
    for _ in range(20):
        guidance = Guidance(0, {}, {}, {DEEP: tried}, DEEP)
        step = Reactor(uniform, guidance, TARGETS, KINDS, 10, ()).reached(DEEP, "a", SECOND)
        name = class_of(step, "a")
        assert name in tried or step.at_us < SECOND + MS
        tried[name] = tried.get(name, 0) + 1
    assert "crash here" in tried
    assert len(tried) > 5


def test_a_continued_run_repeats_the_earliest_way_to_a_new_line() -> None:
    early, second, late = (Step(at * SECOND, SECOND, "cut", ("a",)) for at in (1, 2, 5))
    guide = Guide(random.Random(0).random, {CALM: Hits((0, 0), 20)})
    guide.learn(Choice(1, 20), [early, late], {CALM: Hits((0, 0)), HANDLER: Hits((0, 3 * SECOND))})
    guide.learn(Choice(2, 100), [early, second], {HANDLER: Hits((0, 4 * SECOND))})
    choices = [guide.choose(number, 50 + number) for number in range(6)]
    continued = [each for each in choices if each.guidance and each.guidance.focus]
    assert {each[:3] for each in continued} == {(1, 20, (early,))}
    aims = {(each.guidance.focus, each.guidance.begins) for each in continued}
    assert aims == {(HANDLER, (0, 3 * SECOND))}
    assert {each.steps for each in choices} == {None, (), (early,)}


def test_sites_of_served_code_and_those_with_few_faults_get_more() -> None:
    served, test = Hits((0, 0), 20, is_served=True), Hits((0, 0), 20)
    guide = Guide(random.Random(0).random, {CALM: served, HANDLER: served, DEEP: test})
    guide.learn(Choice(1), [], {CALM: served._replace(faults=("cut",))})
    shares = guide.choose(2, 2).guidance.calm
    assert shares[HANDLER] > shares[CALM] > shares[DEEP]


def test_code_that_hardly_runs_gets_random_faults() -> None:
    guide = Guide(random.Random(0).random, {CALM: Hits((0, 0))})
    assert {guide.choose(number, number).steps for number in range(12)} == {None}


@given(SEEDS, st.lists(st.floats(0, 0.0002)))
def test_jitter_is_small_and_reorders_no_packets(seed: int, gaps_s: list[float]) -> None:
    jitter = Jitter()
    jitter.set(100, random.Random(seed))
    sent = [*itertools.accumulate(gaps_s)]
    delays = [jitter.link_s("a", "b", now) for now in sent]
    arrivals = [round(now + delay, 12) for now, delay in zip(sent, delays, strict=True)]
    assert arrivals == sorted(arrivals)
    assert all(0 <= each <= 0.000101 for each in delays)


def test_swapped_arguments_of_sometimes_are_rejected() -> None:
    with pytest.raises(podwire.UsageError, match="the condition comes first"):
        podwire.sometimes("retry", True)
