"""When a guided run adds a fault at a line, and which one."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.search.core.generator import Targets
from podwire.testing.search.core.reactor import Guidance, Reactor, class_of
from podwire.testing.search.core.steps import SECOND, Step
from tests.support.scripted_random import TINY, Script, nth

if TYPE_CHECKING:
    from collections.abc import Sequence

CALM, RARE, NEW = (("app.py", line) for line in (1, 2, 3))
GUIDANCE = Guidance(seed=0, calm={CALM: 0.1}, rare={RARE: 2}, tried={})
TARGETS = Targets(pods=("a",), machines=("a", "b"), has_dns=True)
CANDIDATES = 96


class Run:
    """A reactor whose random numbers are 0, except those that the test gives."""

    def __init__(
        self,
        *,
        kinds: Sequence[str] = ("reset",),
        planned: Sequence[Step] = (),
        length_s: float = 30,
        kills: float = 0.5,
        level: int = 0,
        calm: float = 0,
        **guidance: Any,
    ) -> None:
        """``level`` is the index of the budget, of the first faults and of the eagerness."""
        self.script = Script(kills, *[nth(level, 3)] * 3, calm, rest=0)
        guided = GUIDANCE._replace(**guidance)
        self.reactor = Reactor(self.script, guided, TARGETS, kinds, length_s, planned)

    def reach(self, site: tuple[str, int], at_us: int, *numbers: float) -> Step | None:
        self.script.unused = [*numbers]
        return self.reactor.reached(site, "a", at_us)


def cuts(count: int, ends_us: int) -> list[Step]:
    return [Step(0, ends_us, "cut", (f"pod-{number}",)) for number in range(count)]


@pytest.mark.parametrize(
    ("step", "pod", "expected"),
    [
        (Step(0, 1, "cut", ("a",)), "b", "cut all"),
        (Step(0, 1, "cut", ("a",)), "a", "cut all here"),
        (Step(0, 1, "cut", ("a", "b,c")), "c", "cut here"),
        (Step(0, 1, "cut", ("a",), (("one_way", True),)), "", "cut one_way"),
        (Step(0, 1, "impair", ("a",), (("loss", 30),)), "a", "impair loss here"),
        (Step(0, 1, "crash", ("shop/deployment/web",)), "web-5d9-x2", "crash here"),
        (Step(0, 1, "crash", ("web",)), "webhook", "crash"),
    ],
)
def test_a_class_ignores_values_and_names_but_not_whether_the_pod_is_hit(
    step: Step, pod: str, expected: str
) -> None:
    assert class_of(step, pod) == expected


@pytest.mark.parametrize(
    ("places", "role"),
    [
        (("a",), " here"),
        (("b",), " peer"),
        (("c",), ""),
        (("dns",), " dns"),
        (("a,c", "b"), " here"),
        (("b", "c,a"), " peer"),
        (("a,b", "c"), ""),
        (("a", "c"), ""),
        (("c", "b"), ""),
        (("b", "c"), ""),
        (("c", "a"), ""),
    ],
)
def test_with_a_known_peer_two_sides_count_only_if_they_separate_it_from_the_pod(
    places: tuple[str, ...], role: str
) -> None:
    assert class_of(Step(0, 1, "hang", places), "a", peer="b") == f"hang{role}"


def test_a_site_gets_a_crash_of_its_pod_and_of_its_peer_before_those_of_others() -> None:
    targets = Targets(programs=("a", "b", "c", "d"), has_dns=True)
    guidance = GUIDANCE._replace(focus=NEW)
    for seed in range(10):
        victims = []
        for had in (["crash peer"], ["crash here"], ["crash here", "crash peer"] * 3):
            uniform = random.Random(seed).random
            reactor = Reactor(uniform, guidance, targets, ["crash"], 30, ())
            victims += reactor.reached(NEW, "a", 0, had, peer="c").places
        assert victims in (["a", "c", "b"], ["a", "c", "d"])


def test_a_sweep_gives_calm_sites_one_fault_at_a_time_and_sixteen_in_all() -> None:
    run = Run(kinds=["cut"], calm=0.5, is_sweep=True)
    at_us = 0
    for _ in range(16):
        step = run.reach(CALM, at_us)
        at_us = step.ends_us + 500_000
        assert run.reach(CALM, at_us - 1) is None
    assert run.reach(CALM, at_us) is None


def test_a_sweep_sometimes_adds_a_fault_where_an_earlier_one_is_handled() -> None:
    run = Run(level=2, planned=cuts(1, 100), is_sweep=True)
    assert run.reach(NEW, 1, 0.3) is None
    assert run.reach(NEW, 2, 0.3 - TINY) is not None


def test_a_sweep_expects_twelve_faults_of_up_to_ten_seconds() -> None:
    def first_fault(*numbers: float) -> Step | None:
        guidance = GUIDANCE._replace(calm={CALM: 0.01}, is_sweep=True)
        script = Script(0.5, 0, 0, 0, 0, *numbers, rest=0)
        return Reactor(script, guidance, TARGETS, ["cut"], 30, ()).reached(CALM, "a", 0)

    assert first_fault(0.12 + TINY) is None
    durations = [first_fault(0.12 - TINY, 0, nth(index, 4)).for_us for index in range(4)]
    assert durations == [seconds * SECOND for seconds in (3, 5, 5, 10)]


@pytest.mark.parametrize(
    ("level", "first_faults", "eagerness"), [(0, 3, 0.3), (1, 5, 0.6), (2, 8, 0.9)]
)
def test_the_probability_of_a_fault_depends_on_how_often_a_site_is_reached(
    level: int, first_faults: int, eagerness: float
) -> None:
    for site, probability in {
        CALM: 0.1 * first_faults,
        RARE: eagerness / 2,
        NEW: eagerness,
    }.items():
        assert Run(level=level).reach(site, 0, probability - TINY) == Step(1, 0, "reset", ("a",))
        assert Run(level=level).reach(site, 0, probability) is None


def test_each_fault_at_an_unusual_site_makes_the_next_one_there_less_likely() -> None:
    run = Run()
    for faults in range(3):
        assert run.reach(NEW, 10 * faults, 0.3 / (1 + faults) + TINY) is None
        assert run.reach(NEW, 10 * faults + 1, 0.3 / (1 + faults) - TINY) is not None


def test_the_focus_is_certain_to_get_one_fault() -> None:
    run = Run(focus=RARE)
    assert run.reach(NEW, 0, 1 - TINY) is None
    assert run.reach(RARE, 1, 1 - TINY) is not None
    assert run.reach(RARE, 2, 0.2) is None


def test_the_sites_of_one_moment_share_a_number_and_at_most_one_fault() -> None:
    run = Run(focus=CALM)
    assert run.reach(RARE, 5, 0.2) is None
    assert run.reach(RARE, 5, 0) is None
    assert run.reach(NEW, 5) is not None
    assert run.reach(CALM, 5) is None
    assert run.reach(CALM, 6) is not None


def test_only_a_site_with_a_probability_above_1_gets_a_second_fault_at_one_moment() -> None:
    run = Run(rare={RARE: 0.29, NEW: 0.3})
    assert [run.reach(site, 5) is not None for site in (CALM, NEW, RARE)] == [True, False, True]


@pytest.mark.parametrize(("level", "budget"), [(0, 6), (1, 9), (2, 12)])
def test_a_run_adds_no_more_faults_than_its_budget(level: int, budget: int) -> None:
    run = Run(level=level)
    added = [run.reach(CALM, second * SECOND) is not None for second in range(budget + 2)]
    assert added == [True] * budget + [False] * 2


def test_at_most_three_faults_are_active_even_at_the_focus() -> None:
    assert Run(planned=cuts(2, 100)).reach(NEW, 99) is not None
    assert Run(planned=cuts(3, 100), focus=NEW).reach(NEW, 99) is None
    assert Run(planned=[*cuts(3, 100), *cuts(1, 200)]).reach(NEW, 100) is not None


@pytest.mark.parametrize(("length_s", "calm_us"), [(30, 500_000), (6000, 10 * SECOND), (0, 167)])
def test_after_five_faults_the_next_waits_for_the_calm_period(
    length_s: float, calm_us: int
) -> None:
    run = Run(planned=[*cuts(4, 50), *cuts(1, 100)], length_s=length_s, calm=0.5)
    assert run.reach(NEW, 100 + calm_us - 1) is None
    assert run.reach(NEW, 100 + calm_us) is not None


def test_only_the_first_fault_at_the_focus_may_exceed_a_burst() -> None:
    run = Run(planned=cuts(4, 10), calm=0.5, focus=RARE)
    added = [
        run.reach(site, 20 + index) is not None for index, site in enumerate([NEW, NEW, RARE, RARE])
    ]
    assert added == [True, False, True, False]


@pytest.mark.parametrize(("site", "count"), [(CALM, 5), (NEW, 2)])
def test_a_short_burst_ends_only_when_the_code_is_back_at_a_calm_site(
    site: tuple[str, int], count: int
) -> None:
    run = Run(planned=cuts(3, 10), calm=0.5, level=2)
    added = [run.reach(site, SECOND + index) is not None for index in range(7)]
    assert added == [True] * count + [False] * (7 - count)


def test_a_new_fault_conflicts_with_none_of_the_active_ones() -> None:
    targets = Targets(machines=("l", "m", "n"))
    planned = [
        Step(0, 100, "hang", ("l",)),
        Step(0, 100, "hang", ("m",)),
        Step(0, 5, "hang", ("n",)),
    ]
    for seed in range(10):
        uniform = random.Random(seed).random
        reactor = Reactor(uniform, GUIDANCE._replace(focus=NEW), targets, ["crash"], 30, planned)
        assert reactor.reached(NEW, "", 10).places == ("n",)


def test_a_moment_without_a_possible_fault_does_not_use_up_the_focus() -> None:
    run = Run(kinds=["crash"], planned=[Step(0, 100, "hang", ("a",))], focus=NEW)
    assert run.reach(NEW, 99) is None
    assert run.reach(NEW, 100, 1 - TINY) is not None


@pytest.mark.parametrize(
    ("number", "kinds", "expected"),
    [
        (1 / 3, ["crash", "hang"], "crash a"),
        (1 / 3 - TINY, ["crash", "poweroff", "hang"], "hang a"),
        (0, ["crash", "dns"], "crash dns"),
        (0, ["poweroff"], "poweroff a"),
    ],
)
def test_a_third_of_the_runs_avoid_kills_if_they_can(
    number: float, kinds: list[str], expected: str
) -> None:
    step = Run(kinds=kinds, kills=number).reach(NEW, 0)
    assert f"{step.fault} {step.places[0]}" == expected


@pytest.mark.parametrize(("index", "longest_s"), [*enumerate([3, 3, 3, 10, 30])])
def test_kills_are_shorter_and_hangs_longer_than_other_faults(index: int, longest_s: int) -> None:
    for kind, factor in {"cut": 1, "crash": 1 / 3, "poweroff": 1 / 3, "hang": 2}.items():
        step = Run(kinds=[kind]).reach(NEW, 0, 0, 0, nth(index, 5))
        assert step.for_us == pytest.approx(longest_s * factor * SECOND, rel=0.011)


KINDS = "poweroff", "crash", "hang", "cut", "loss"
# For each class, the numbers of one candidate: its kind out of 12 weights, and its details.
NUMBERS = {
    "poweroff": [nth(0, 12), 0, 0, 0.5, 0],
    "poweroff here": [nth(0, 12), 0, 0, 0, 0],
    "crash": [nth(2, 12), 0, 0, 0.5, 0],
    "hang": [nth(4, 12), 0, 0, 0.5, 0],
    "cut all here": [nth(7, 12), 0, 0, 0, 0, 0],
    "impair loss here": [nth(11, 12), 0, 0, 0, 0, 0, 0],
}


def chosen(last: str, tried: dict[str, int], *numbers: float) -> Step:
    """Return the choice between a power-off elsewhere and the last of the candidates."""
    candidates = NUMBERS["poweroff"] * (CANDIDATES - 1) + NUMBERS[last]
    run = Run(kinds=KINDS, length_s=8, tried={NEW: tried, RARE: {last: 1000}})
    return run.reach(NEW, 50, 0, *candidates, *numbers)


@pytest.mark.parametrize(
    ("name", "factor"),
    [
        ("poweroff here", 3),
        ("crash", 3),
        ("hang", 1.5),
        ("cut all here", 6),
        ("impair loss here", 1.5),
    ],
)
def test_a_site_gets_each_class_in_proportion_to_its_factor(name: str, factor: float) -> None:
    even = int(10 * factor)
    assert class_of(chosen(name, {"poweroff": 9, name: even - 2}), "a") == name
    assert class_of(chosen(name, {"poweroff": 9, name: even - 1}), "a") == "poweroff"


def test_chance_changes_the_count_of_a_class_by_up_to_a_third() -> None:
    # The costs are 1 - number / 3 for the power-off, and 1 / 1.5 or 2.7 / 3 for the other.
    assert chosen("crash", {"crash": 2}, 0.3 + 0.001, 0.9).fault == "poweroff"
    assert chosen("crash", {"crash": 2}, 0.3 - 0.001, 0.9).fault == "crash"


def test_a_quarter_of_the_repeated_classes_begin_up_to_an_eighth_of_the_block_later() -> None:
    def delay_us(tried: dict[str, int], *numbers: float) -> int:
        return chosen("poweroff", tried, 0, *numbers).at_us - 50

    assert delay_us({"hang": 1}, 0) == delay_us({"poweroff": 1}, 0.25) == 1
    delays = [delay_us({"poweroff": 1}, 0.25 - TINY, number) for number in (0, 0.5, 1)]
    assert delays == [100, 10_000, SECOND]
