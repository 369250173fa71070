"""Gossip routing on generated graphs, and proof that its judge detects each kind of defect.

``make routing-judge`` runs many more seeds.
"""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.gossip.core.membership import PORT, Membership
from podwire.agents.gossip.core.outbox import Datagram
from podwire.agents.gossip.core.settings import GossipSettings
from tests.generated.routing import mutants
from tests.generated.routing.cases import THEMES, case_of
from tests.generated.routing.changes import Case, Change, Flow, Kind, Step
from tests.generated.routing.families import FAMILIES, cuts_of
from tests.generated.routing.graph import Flap, both_ways
from tests.generated.routing.host import FIRST_IP
from tests.generated.routing.report import describe, summary
from tests.generated.routing.results import LOST_DELIVERY
from tests.generated.routing.runner import run_case

if TYPE_CHECKING:
    from collections.abc import Mapping

CUT = Change(Kind.CUT, links=both_ways([(0, 1)]))
LOSS = Change(Kind.LOSS, links=both_ways([(0, 1)]), value=0.2)
FLAP = Change(Kind.FLAP, links=both_ways([(0, 1)]), flap=Flap(2.0, 1.0))
TUNNEL_DROP = Change(Kind.DROP_TUNNEL, links=((1, 0),))


def assert_passes(seed: int, nodes: int, family: str, theme: str, metric: str = "hops") -> None:
    result = run_case(case_of(seed, nodes, family, theme, metric))
    options = f" --nodes {nodes} --family {family} --theme {theme} --metric {metric}"
    assert not result.failures, describe(result, options)


@pytest.mark.thorough("*-line", "*-star", "*-tree", "*-bridge", "*-single-link")
@pytest.mark.slow
@pytest.mark.parametrize(("seed", "family"), list(enumerate(FAMILIES)))
def test_each_family_of_graphs_recovers_from_cuts(seed: int, family: str) -> None:
    assert_passes(seed, 6, family, "links")


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "theme"), list(enumerate(THEMES)))
def test_each_kind_of_change_meets_its_criteria(seed: int, theme: str) -> None:
    # Loss takes minutes of traffic to judge.
    assert_passes(seed, 4 if "loss" in theme else 5, "mesh", theme)


@pytest.mark.slow
@pytest.mark.parametrize("flap", [Flap(0.5, 0.25), Flap(2.0, 1.0), Flap(10.0, 5.0)], ids=str)
def test_a_flapping_link_is_avoided_until_it_is_stable(flap: Flap) -> None:
    assert not violated(FLAP._replace(flap=flap), FLAP._replace(flap=None))


@pytest.mark.slow
def test_the_metric_latency_keeps_the_fastest_paths_while_links_change() -> None:
    assert_passes(0, 4, "mesh", "links", "latency")


def test_the_judge_fails_a_slow_path_with_the_metric_latency() -> None:
    delay = Change(Kind.LATENCY, links=((0, 1),), value=0.01)
    assert violated(delay, metric="latency", settings=GossipSettings()) == {"not-fastest"}


def violated(*changes: Change, theme: str = "", metric: str = "hops", **options: Any) -> set[str]:
    """Return the criteria that four nodes violate, with echoes between the first two."""
    steps = (Step(flows=(Flow(0, 1),)), *(Step((change,)) for change in changes))
    return run_case(Case(0, 4, steps, theme=theme, metric=metric), **options).criteria


@pytest.mark.parametrize(
    ("change", "criterion"),
    [
        (CUT, "undelivered"),
        (TUNNEL_DROP, "undelivered"),
        (FLAP, "flapping-link"),
        (LOSS, "lossy-path"),
    ],
    ids=str,
)
def test_the_judge_fails_plain_memberlist(change: Change, criterion: str) -> None:
    assert criterion in violated(change, settings=GossipSettings(extensions=False))


def steps_of(flow: Flow, *changes: Change | tuple[Change, ...]) -> tuple[Step, ...]:
    together = [(each,) if isinstance(each, Change) else each for each in changes]
    return (Step(flows=(flow,)), *map(Step, together))


RING = Change(Kind.CUT, links=cuts_of("ring", list(range(6)), random.Random(0)))
BUSY = Flow(0, 2, interval_s=0.05)
TRIANGLE = both_ways([(0, 1), (0, 2), (1, 2)])
TRANSFER = (
    Change(Kind.RATE, links=TRIANGLE, value=256_000),
    Change(Kind.TRANSFER, links=((0, 2),), value=10),
)
# Its flow is one-way, over the narrowest link.
NARROW_SEED = 14
# A case, the criterion that it violates with a defect, and the function that plants the defect.
DEFECTS = {
    "dead relay": (
        Case(0, 6, steps_of(BUSY, RING, Change(Kind.DEATH_ON_PATH, (0, 2)))),
        "slow-failover",
        mutants.delay_failover,
    ),
    "cut on a ring": (
        Case(0, 6, steps_of(BUSY, RING, Change(Kind.CUT_ON_PATH, (0, 2), value=0.5))),
        "slow-failover",
        mutants.delay_failover,
    ),
    "black hole": (
        Case(
            0,
            3,
            steps_of(Flow(0, 1, is_full_size=True), Change(Kind.MTU, links=((1, 0),), value=1400)),
        ),
        "black-hole",
        mutants.ignore_black_holes,
    ),
    "own queue": (
        Case(
            0,
            3,
            steps_of(Flow(0, 2), Change(Kind.LATENCY, links=TRIANGLE, value=0.01), TRANSFER),
            metric="latency",
        ),
        "route-changes",
        mutants.forget_queues,
    ),
    "narrow link": (case_of(NARROW_SEED, 4, theme="narrow"), "disturbed", mutants.hurry_size_tests),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", DEFECTS)
def test_a_case_fails_only_with_its_defect(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    case, criterion, plant_defect = DEFECTS[name]
    result = run_case(case)
    assert not result.failures, describe(result)
    plant_defect(monkeypatch)
    assert criterion in run_case(case).criteria


def test_the_summary_names_the_case_whose_route_loses_the_most() -> None:
    jitter = Change(Kind.JITTER, links=((0, 1),), value=0.02)
    results = [
        run_case(
            Case(seed, 3, steps_of(Flow(0, 1), (jitter, LOSS._replace(value=loss)))),
            member_class=with_fixed_routes({}),
        )
        for seed, loss in enumerate((0.1, 0.2))
    ]
    assert [result.criteria for result in results] == [set(), {"varying-delays"}]
    lines = summary(results)
    first = lines.index(f"{LOST_DELIVERY}:") + 1
    assert [line.split(":")[0].split() for line in lines[first : first + 2]] == [
        ["36.00", "seed", "1"],
        ["19.00", "seed", "0"],
    ]


def test_the_judge_finds_the_false_failures_of_plain_memberlist_in_a_line() -> None:
    result = run_case(
        case_of(0, 10, "line", "links", "hops"), settings=GossipSettings(extensions=False)
    )
    assert {"false-failure", "still-failed"} <= result.criteria


def with_fixed_routes(routes: Mapping[int, Mapping[int, int]]) -> type[Membership]:
    """Return a class of members with these first hops, by node and destination."""

    class FixedRoutes(Membership):
        @property
        def next_hops(self) -> Mapping[str, str]:
            hops = routes.get(self.own.ip - FIRST_IP, {})
            return {f"node-{target}": f"node-{hop}" for target, hop in hops.items()}

    return FixedRoutes


@pytest.mark.parametrize(
    ("routes", "criterion"),
    [
        ({0: {1: 2}, 2: {1: 0}}, "loop"),
        ({0: {1: 2}, 1: {0: 2}}, "not-shortest"),
        ({1: {0: 3}}, "asymmetric"),
    ],
)
def test_the_judge_fails_wrong_routes(routes: dict[int, dict[int, int]], criterion: str) -> None:
    assert violated(member_class=with_fixed_routes(routes)) == {criterion}


def test_the_judge_fails_detours_under_uniform_loss() -> None:
    steps = (Step((Change(Kind.UNIFORM_LOSS, value=0.05),), (Flow(0, 1),)),)
    members = with_fixed_routes({0: {1: 2}, 1: {0: 2}})
    assert run_case(Case(0, 3, steps), member_class=members).criteria == {"uniform-loss"}


def test_the_judge_fails_a_slow_failure_detector() -> None:
    settings = GossipSettings(suspicion_multiplier=8)
    assert "slow-detection" in violated(Change(Kind.DEATH, (3,)), settings=settings)


def test_the_judge_fails_more_control_traffic() -> None:
    settings = GossipSettings(probe_interval_s=0.8)
    assert violated(theme="healthy", settings=settings) == {"overhead"}


def test_the_judge_fails_a_large_datagram() -> None:
    class Oversized(Membership):
        def datagrams_to_send(self) -> list[Datagram]:
            datagrams = super().datagrams_to_send()
            return [*datagrams, *(Datagram(bytes(1401), each.ip, PORT) for each in datagrams)]

    assert violated(member_class=Oversized) == {"size"}
