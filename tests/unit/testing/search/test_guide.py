"""Which run a search tries next, and what it passes on about the sites."""

from __future__ import annotations

import pytest

from podwire.testing.search.core.guide import Choice, Guide, Hits
from podwire.testing.search.core.reactor import Guidance
from podwire.testing.search.core.steps import Step
from tests.support.scripted_random import Script, nth

LOOP, OTHER, HANDLER, RETRY, DEEP = (("app.py", line) for line in range(1, 6))
BUSY = {LOOP: Hits((0, 0), times=8)}
RANDOM, SWEEP, GUIDED, CONTINUED = range(4)


def guide_of(calm: dict[tuple[str, int], Hits] = BUSY) -> Guide:
    return Guide(Script(rest=0), calm)


def kind_of(choice: Choice) -> str:
    if choice.guidance is None:
        assert choice.steps is None
        return "random"
    if choice.guidance.is_sweep:
        return "sweep"
    return "continued" if choice.guidance.focus else "guided"


def rotation(guide: Guide) -> str:
    kinds = [kind_of(guide.choose(number, 1)) for number in range(14)]
    assert kinds[:7] == kinds[7:]
    return " ".join(kinds[:7])


def test_runs_rotate_and_are_continued_once_there_is_a_new_site() -> None:
    guide = guide_of()
    guide.learn(Choice(1), [], BUSY)
    assert rotation(guide) == "random sweep guided guided sweep guided sweep"
    guide.learn(Choice(1), [], {HANDLER: Hits((0, 5))})
    assert rotation(guide) == "random sweep guided continued sweep continued sweep"


def test_a_test_that_reaches_no_line_is_still_continued_at_new_ones() -> None:
    guide = guide_of({})
    assert rotation(guide) == "random random random random random random random"
    guide.learn(Choice(1), [], {HANDLER: Hits((0, 5))})
    assert rotation(guide) == "random random random continued random continued random"


@pytest.mark.parametrize(
    ("calm", "expected"),
    [
        ({LOOP: Hits((0, 0), 7), OTHER: Hits((0, 0), 7)}, "random"),
        ({LOOP: Hits((0, 0), 8), OTHER: Hits((0, 0))}, "guided"),
        ({LOOP: Hits((0, 0), 3), OTHER: Hits((0, 1))}, "random"),
        ({LOOP: Hits((0, 0), 4), OTHER: Hits((0, 1))}, "guided"),
    ],
)
def test_guided_runs_need_eight_moments_in_the_calm_run(calm: dict, expected: str) -> None:
    assert kind_of(guide_of(calm).choose(GUIDED, 1)) == expected


@pytest.mark.parametrize(("index", "jitter_us"), [*enumerate([20, 100, 300])])
def test_a_new_run_has_the_given_seed_and_a_random_jitter(index: int, jitter_us: int) -> None:
    guide = Guide(Script(rest=nth(index, 3)), BUSY)
    assert guide.choose(RANDOM, 42) == Choice(42, jitter_us, steps=None, guidance=None)
    guidance = Guidance(42, calm={LOOP: 1 / 8}, rare={}, tried={}, focus=None, begins=(0, 0))
    assert guide.choose(GUIDED, 42) == Choice(42, jitter_us, steps=(), guidance=guidance)


def test_each_group_of_calm_lines_gets_an_equal_share_however_often_it_runs() -> None:
    calm = {LOOP: Hits((0, 0), 10), RETRY: Hits((0, 0), 10), OTHER: Hits((1, 0))}
    shares = guide_of(calm).choose(GUIDED, 1).guidance.calm
    assert shares == pytest.approx({LOOP: 1 / 20, RETRY: 1 / 20, OTHER: 1 / 2})


def test_lines_of_different_iterations_are_different_groups_even_at_the_same_time() -> None:
    calm = {LOOP: Hits((0, 0), 10, iteration=1), OTHER: Hits((0, 0), 10, iteration=2)}
    shares = guide_of(calm).choose(GUIDED, 1).guidance.calm
    assert shares == pytest.approx({LOOP: 1 / 20, OTHER: 1 / 20})


def test_a_sweep_leaves_out_the_lines_of_the_test_if_there_is_served_code() -> None:
    own = {OTHER: Hits((0, 1), 10)}
    assert guide_of(own).choose(SWEEP, 1).guidance.calm == pytest.approx({OTHER: 0.1})
    guide = guide_of({LOOP: Hits((0, 0), 10, is_served=True), **own})
    assert guide.choose(SWEEP, 1).guidance.calm == pytest.approx({LOOP: 0.1, OTHER: 0})


def test_a_site_keeps_the_first_peer_that_a_run_has_seen() -> None:
    guide = guide_of({LOOP: Hits((0, 0), 8, peer="bank"), OTHER: Hits((0, 0))})
    for peer in ("", "cache", "shop"):
        guide.learn(Choice(1), [], {LOOP: Hits((0, 0), peer=peer), RETRY: Hits((0, 1), peer=peer)})
    assert guide.choose(GUIDED, 1).guidance.peers == {LOOP: "bank", RETRY: "cache"}


def test_lines_of_the_test_weigh_less_only_if_the_calm_run_has_served_code() -> None:
    guide = guide_of({LOOP: Hits((0, 0), 10, is_served=True), OTHER: Hits((0, 0), 10)})
    guide.learn(Choice(1), [], {HANDLER: Hits((0, 1), is_served=True), RETRY: Hits((0, 1))})
    guidance = guide.choose(GUIDED, 1).guidance
    assert guidance.calm == pytest.approx({LOOP: 0.1, OTHER: 0.03})
    assert guidance.rare == pytest.approx({HANDLER: 1, RETRY: 1 / 0.3})


def test_sites_are_weighted_by_their_faults_relative_to_the_median() -> None:
    guide = guide_of({LOOP: Hits((0, 0), 10), OTHER: Hits((0, 0), 10)})
    for times in (2, 4):
        reached = {
            LOOP: Hits((0, 0), faults=("cut", "hang")),
            HANDLER: Hits((0, 1), times, faults=("cut",)),
            RETRY: Hits((0, 1), faults=("hang",) * 3),
        }
        guide.learn(Choice(1), [], reached)
    guidance = guide.choose(GUIDED, 1).guidance
    # Counted from 1, the sites have had 5, 1, 3 and 7 faults, whose higher median is 5.
    assert guidance.calm == pytest.approx({LOOP: 0.1, OTHER: 0.1 * 5})
    assert guidance.rare == pytest.approx({HANDLER: 3 / (5 / 3), RETRY: 1 / (5 / 7)})
    expected = {LOOP: {"cut": 2, "hang": 2}, HANDLER: {"cut": 2}, RETRY: {"hang": 6}}
    guide.learn(Choice(1), [], reached)
    assert guidance.tried == expected


def test_a_continued_run_repeats_the_first_of_the_earliest_runs_up_to_its_site() -> None:
    moments = (0, 99), (1, 5), (1, 6), (2, 0)
    steps = [Step(at_us, 1, "cut", ("a",), block=block) for block, at_us in moments]
    guide = guide_of()
    for seed, moment in enumerate([(1, 6), (1, 5), (1, 5), (2, 0)]):
        guide.learn(Choice(seed, jitter_us=100), steps, {LOOP: Hits((0, 0)), HANDLER: Hits(moment)})
    guidance = guide.choose(GUIDED, 42).guidance._replace(focus=HANDLER, begins=(1, 5))
    assert guide.choose(CONTINUED, 42) == Choice(1, 100, tuple(steps[:2]), guidance)


def foci(guide: Guide, count: int) -> list[tuple[str, int]]:
    return [guide.choose(CONTINUED, 1).guidance.focus for _ in range(count)]


def test_lines_that_one_run_reached_together_share_their_turn() -> None:
    guide = guide_of()
    earlier = Guidance(0, {}, {}, {})
    guide.learn(Choice(1, guidance=earlier), [], {HANDLER: Hits((0, 1)), RETRY: Hits((0, 1))})
    guide.learn(Choice(2), [], {DEEP: Hits((0, 1))})
    assert foci(guide, 4) == [HANDLER, DEEP, HANDLER, DEEP]


def test_a_site_that_has_had_faults_waits_for_the_others() -> None:
    guide = guide_of()
    guide.learn(Choice(1), [], {HANDLER: Hits((0, 1), faults=("cut", "cut")), RETRY: Hits((0, 2))})
    assert foci(guide, 4) == [RETRY, RETRY, HANDLER, RETRY]


def test_a_site_that_four_times_as_many_runs_reach_gets_half_as_many_turns() -> None:
    guide = guide_of()
    for _ in range(4):
        guide.learn(Choice(1), [], {HANDLER: Hits((0, 1))})
    guide.learn(Choice(1), [], {DEEP: Hits((0, 2), times=50)})
    assert foci(guide, 30).count(DEEP) == 20


@pytest.mark.parametrize(("numbers", "focus"), [((0.1, 0.2), HANDLER), ((0.2, 0.1), RETRY)])
def test_chance_decides_between_equal_sites(numbers: tuple[float, float], focus: tuple) -> None:
    guide = Guide(Script(0, *numbers), BUSY)
    guide.learn(Choice(1), [], {HANDLER: Hits((0, 1)), RETRY: Hits((0, 2))})
    assert foci(guide, 1) == [focus]
