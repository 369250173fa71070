"""The faults that ``chaos()`` draws."""

from __future__ import annotations

import itertools
from typing import Any

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.testing.search.core.generator import (
    DISRUPTIONS,
    NEED_MACHINES,
    PROGRAM_STOPS,
    WEIGHTS,
    Targets,
    draw_step,
    draw_steps,
    pick,
    read_kinds,
)
from podwire.testing.search.core.steps import SECOND, Step
from tests.support.scripted_random import TINY, Script, nth

LINK_FAULTS = ["cut", "one_way", "loss", "delay"]


def test_the_tables_follow_from_the_kinds_of_faults() -> None:
    assert (WEIGHTS["cut"], WEIGHTS["dns"]) == (4, 1)
    assert DISRUPTIONS == ("delete_pod", "rollout_restart", "drain")
    assert ({*NEED_MACHINES}, [*PROGRAM_STOPS]) == ({"poweroff"}, ["crash", "hang"])


@pytest.mark.parametrize(
    ("targets", "allowed"),
    [
        (Targets(), []),
        (Targets(pods=("a",)), [*LINK_FAULTS, "reset"]),
        (Targets(nodes=("n",)), LINK_FAULTS),
        (Targets(uplinks=(("r", "s"),)), LINK_FAULTS),
        (Targets(programs=("a",)), ["crash", "hang"]),
        (Targets(machines=("n",)), ["crash", "poweroff", "hang"]),
        (Targets(has_dns=True), ["dns"]),
        (Targets(disruptions=(("drain", "n"),)), ["drain"]),
    ],
)
def test_a_fault_is_allowed_only_if_it_has_a_target(targets: Targets, allowed: list[str]) -> None:
    assert [name for name in WEIGHTS if targets.allows(name)] == allowed


@pytest.mark.parametrize(
    ("one", "other", "conflicts"),
    [
        ("crash a", "hang a", True),
        ("crash a", "hang b", False),
        ("hang a", "poweroff node", True),
        ("hang b", "poweroff node", False),
        ("crash a", "cut a", False),
        ("drain node", "drain other", True),
        ("drain node", "crash node", False),
        ("drain node", "delete_pod a", False),
        ("delete_pod a", "delete_pod a", False),
        ("delete_pod a", "hang etcd", True),
        ("rollout_restart a", "cut node,controlplane", True),
        ("cut etcd", "hang etcd", False),
    ],
)
def test_faults_conflict_if_they_stop_one_program_or_block_a_disruption(
    one: str, other: str, conflicts: bool
) -> None:
    first, second = (Step(0, 1, fault, (place,)) for fault, place in (one.split(), other.split()))
    targets = Targets(hosts=frozenset({("a", "node")}))
    assert (targets.conflict(first, second), targets.conflict(second, first)) == (
        conflicts,
        conflicts,
    )


def test_kinds_are_read_with_their_aliases_in_a_fixed_order() -> None:
    assert read_kinds(["dns", "freeze", "impair", "cut", "partition"]) == (
        "cut",
        "loss",
        "delay",
        "hang",
        "dns",
    )
    with pytest.raises(UsageError, match=r"unknown fault 'slow' \(available: cut, one_way, "):
        read_kinds(["cut", "slow"])


def test_each_choice_has_an_equal_part_of_the_numbers() -> None:
    assert [pick(Script(number), "ab") for number in (0, 0.5 - TINY, 0.5, 1 - TINY)] == [*"aabb"]


def fault(name: str, *numbers: float, **targets: Any) -> tuple[Any, ...]:
    """Return the kind, the places and the options that exactly these numbers draw."""
    script = Script(0, *numbers, rest=0)
    step, duration_s = draw_step(script, Targets(**targets), [name], 7, 1)
    assert script.draws == 1 + len(numbers) + (1 if duration_s else 0)
    assert (step.at_us, step.for_us) == (7, SECOND if step.kind.lasts else 0)
    return step.fault, step.places, dict(step.options)


def sides(*numbers: float, **targets: Any) -> tuple[str, ...]:
    return fault("cut", *numbers, **targets)[1]


def test_a_fifth_of_the_process_faults_stop_a_machine() -> None:
    both = {"programs": ("a", "b"), "machines": ("m", "n")}
    assert fault("crash", 0.2 - TINY, 0.5, **both) == ("crash", ("n",), {})
    assert fault("hang", 0.2, 0.5, **both) == ("hang", ("b",), {})
    assert fault("poweroff", 0, **both) == ("poweroff", ("m",), {})
    assert fault("crash", 0, machines=("m",)) == ("crash", ("m",), {})
    assert fault("crash", 0, 0, programs=("a",)) == ("crash", ("a",), {})


def test_other_faults_draw_their_target_and_then_their_option() -> None:
    disruptions = ("delete_pod", "a"), ("drain", "m"), ("drain", "n")
    assert fault("drain", 0, disruptions=disruptions) == ("drain", ("m",), {})
    assert fault("dns", 0.5) == ("hang", ("dns",), {})
    assert fault("reset", 0.5, pods=("a", "b")) == ("reset", ("b",), {})
    link = {"uplinks": (("r", "s"),)}
    assert fault("loss", 0, nth(1, 4), **link) == ("impair", ("r", "s"), {"loss": 30})
    assert fault("one_way", 0, 0.5 - TINY, **link) == ("cut", ("r", "s"), {"one_way": True})
    assert fault("one_way", 0, 0.5, **link) == ("cut", ("s", "r"), {"one_way": True})


def test_30_percent_of_link_faults_hit_uplinks_and_15_percent_of_the_rest_hit_nodes() -> None:
    uplinks, nodes, pods = (("r", "s"), ("r", "t")), ("n",), ("a",)
    assert sides(0.3 - TINY, 0.5, uplinks=uplinks, pods=pods) == ("r", "t")
    assert sides(0.3, 0, 0, uplinks=uplinks, pods=pods) == ("a",)
    assert sides(0.3, 0, uplinks=uplinks, nodes=nodes) == ("n",)
    assert sides(0.15 - TINY, 0, nodes=nodes, pods=pods) == ("n",)
    assert sides(0.15, 0, 0, nodes=nodes, pods=pods) == ("a",)


def test_a_node_is_cut_from_one_other_target_or_from_all_its_peers() -> None:
    cluster = {"nodes": ("l", "m", "n", "router"), "peers": ("k", "l", "m", "n")}
    order = 0.4, 0.3, 0.1, 0.2  # n, router, m, l
    assert sides(*order, 0.4 - TINY, **cluster) == ("n", "m")
    assert sides(*order, 0.4, **cluster) == ("n", "k,l,m")
    assert sides(0.4, 0.3, 0.2, 0.1, **cluster) == ("router",)
    assert sides(0, nodes=("n",), peers=("m", "n")) == ("n", "m")
    assert sides(0, nodes=("n",), peers=("n",)) == ("n",)


@pytest.mark.parametrize(
    ("pods", "groups", "expected"),
    [
        ("a", "", ["a", "a"]),
        ("a", "a", ["a", "a", "a a"]),
        ("ab", "a", ["b", "b", "b a", "b a"]),
        ("abc", "", ["c", "c", "c b", "c b", "c a,b", "b a"]),
        ("abcde", "e", ["e", "e", "e d", "e d", "d,e a,b,c", "c,d a,b", "e e"]),
    ],
)
def test_pods_are_isolated_paired_halved_bridged_or_split_into_replicas(
    pods: str, groups: str, expected: list[str]
) -> None:
    reversing = [1 / (2 + index) for index in range(len(pods))]
    for index, places in enumerate(expected):
        for edge in (index + TINY, index + 1 - TINY):
            drawn = sides(*reversing, edge / len(expected), pods=(*pods,), groups=(*groups,))
            assert " ".join(drawn) == places


@pytest.mark.parametrize(
    ("longest_s", "number", "for_us"),
    [
        (60, 0, 60_000_000),
        (60, 0.5, 15_000_000),
        (10, 0.5, 2_600_000),
        (3, 1, 200_000),
        (1, 1, 67_000),
    ],
)
def test_a_duration_is_up_to_15_times_below_the_limit_and_has_two_digits(
    longest_s: int, number: float, for_us: int
) -> None:
    step, exact_s = draw_step(
        Script(0, 0, number), Targets(machines=("n",)), ["crash"], 0, longest_s
    )
    assert (step.for_us, exact_s) == (for_us, pytest.approx(longest_s / 15**number))


MACHINES = Targets(pods=("a",), machines=("l", "m", "n"))
SPAN, LONGEST = nth(0, 2), nth(1, 2)


def crash(machine: int = 0, *, gap: float = 0, gap_limit: float = SPAN) -> list[float]:
    """Return the numbers of a crash of the longest duration, and of the gap that follows it."""
    return [0, nth(machine, 3), 0, gap, gap_limit]


def schedule(
    *numbers: float, count: int, length_s: float | None, kinds: Any = ("crash",)
) -> list[Step]:
    steps = draw_steps(Script(*numbers, rest=0), MACHINES, kinds, length_s)
    return [*itertools.islice(steps, count)]


def starts_s(*numbers: float, count: int, length_s: float | None, **more: Any) -> list[float]:
    return [
        step.at_us / SECOND for step in schedule(*numbers, count=count, length_s=length_s, **more)
    ]


@pytest.mark.parametrize(
    ("index", "longest_s", "start_s"), [(0, 3, 50), (1, 10, 25), (2, 30, 10), (3, 60, 2.5)]
)
def test_a_seed_chooses_the_longest_fault_and_how_early_the_first_begins(
    index: int, longest_s: int, start_s: float
) -> None:
    (step,) = schedule(0.5, nth(index, 4), 0.5, nth(index, 4), count=1, length_s=100)
    assert (step.at_us, step.for_us) == (start_s * SECOND, longest_s * SECOND)


@pytest.mark.parametrize(
    ("start_s", "at_us"),
    [(0.012_346, 12_350), (0.049_876, 49_880), (0.05, 50_000), (0.050_126, 50_000)],
)
def test_starts_after_50_ms_are_whole_milliseconds(start_s: float, at_us: int) -> None:
    assert schedule(0.5, 0, start_s, 0, count=1, length_s=1)[0].at_us == at_us


def test_half_of_the_seeds_of_a_search_use_only_two_kinds() -> None:
    def first_kind(*numbers: float, choice: float) -> str:
        kinds = "crash", "poweroff", "hang"  # with the weights 2, 2 and 3
        return schedule(*numbers, 0, 0, 0, 0, choice, count=1, length_s=1, kinds=kinds)[0].fault

    everything = [first_kind(0.5, choice=nth(index, 7)) for index in range(7)]
    assert everything == ["crash"] * 2 + ["poweroff"] * 2 + ["hang"] * 3
    two = [first_kind(0.5 - TINY, nth(6, 7), nth(2, 7), choice=nth(index, 5)) for index in range(5)]
    assert two == ["poweroff"] * 2 + ["hang"] * 3


@pytest.mark.parametrize(("index", "size"), [*enumerate([1, 2, 2, 3])])
def test_a_burst_has_up_to_three_faults_and_ends_before_the_next(index: int, size: int) -> None:
    burst = [number for machine in range(size) for number in crash(machine)]
    starts = starts_s(0.5, 0, 0, 0, nth(index, 4), *burst, count=size + 1, length_s=40)
    # Each fault lasts 3 s, and the shortest calm period is a tenth of a quarter of the block.
    assert starts == pytest.approx([*[0, 0.001, 0.002][:size], (size - 1) / 1000 + 3 + 1])


def test_a_fault_that_conflicts_with_any_other_of_its_burst_is_dropped() -> None:
    steps = schedule(0.5, 0, 0, 0, nth(3, 4), *crash(1), *crash(2), *crash(1), count=3, length_s=40)
    assert [step.places for step in steps] == [("m",), ("n",), ("l",)]


@pytest.mark.parametrize(
    ("length_s", "gap_limit", "gap_s"),
    [(4, SPAN, 1), (4, LONGEST, 3), (400, SPAN, 3), (0.001, SPAN, 0.01)],
)
def test_the_next_fault_of_a_burst_begins_while_the_last_one_lasts(
    length_s: float, gap_limit: float, gap_s: float
) -> None:
    numbers = *crash(0, gap=0.5, gap_limit=gap_limit), *crash(1)
    starts = starts_s(0.5, 0, 0, 0, nth(1, 4), *numbers, count=2, length_s=length_s)
    assert starts == pytest.approx([0, gap_s / 2 + 0.001])


def test_a_fault_without_a_duration_counts_as_one_second_for_the_gap() -> None:
    # The calm period of 1 s begins after the gap, which is later than the fault's end.
    starts = starts_s(0.5, 0, 0, 0, 0, 0, 0, 0.5, LONGEST, count=2, length_s=40, kinds=["reset"])
    assert starts == pytest.approx([0, 0.501 + 1])


@pytest.mark.parametrize(("length_s", "longest_calm_s"), [(1, 0.5), (40, 10), (400, 20)])
def test_a_calm_period_lasts_up_to_a_quarter_of_the_block(
    length_s: float, longest_calm_s: float
) -> None:
    starts = starts_s(0.5, 0, 0, 0, 0, *crash(), 0.5, count=2, length_s=length_s)
    assert starts == pytest.approx([0, 3 + 0.55 * longest_calm_s])


def test_calm_periods_grow_once_the_block_is_over_its_usual_length() -> None:
    starts = starts_s(0.5, 0, 0, 0, count=4, length_s=1)
    assert starts == pytest.approx(
        [0, 3.05, 3.05 + 3 + 3.05 / 40, 6.126 + 3 + 6.126 / 40], abs=0.0006
    )


def test_without_a_known_length_faults_grow_with_the_time_that_has_passed() -> None:
    steps = schedule(0, 0.5, nth(1, 4), *crash(0, gap=0.5), *crash(1), count=9, length_s=None)
    assert [(step.at_us, step.for_us) for step in steps[:3]] == [
        (5000, 2 * SECOND),
        (5000 + 15_000 + 1000, 2 * SECOND),
        (2_021_000 + 50_000, 2_100_000),
    ]
    for step, following in itertools.pairwise(steps[2:]):
        assert step.for_us == pytest.approx(min(step.at_us, 20 * SECOND), rel=0.05)
        calm_us = min(step.at_us / 2, 20 * SECOND) / 10
        assert following.at_us == pytest.approx(step.ends_us + calm_us, abs=1000)
    assert steps[-1].for_us == 20 * SECOND
