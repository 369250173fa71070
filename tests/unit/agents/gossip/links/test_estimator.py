"""How the fates of pings become a link's cost, and what the sampler spends on them."""

from __future__ import annotations

import itertools
import random

import pytest

from podwire.agents.gossip.core.links.estimator import Estimator
from podwire.agents.gossip.core.links.policy import LinkPolicy
from podwire.agents.gossip.core.links.sampler import MAX_SAVED, PINGS_EACH_S
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import node

# The times of pings that are too far apart to start a hold.
MINUTES = itertools.count(step=60)
POLICY = LinkPolicy(0.65, hold_down_s=22, measures_latency=True)
OUTAGE = "-" * 10 + "+"


def estimate_of(results: str) -> Estimator:
    """Count pings; "+" is answered and "-" lost."""
    estimate = Estimator(POLICY)
    for gap in results.split("+")[:-1]:
        if gap:
            estimate.add_gap(len(gap), 0.1, 1.0)
        estimate.add_ack()
    return estimate


@pytest.mark.parametrize(
    ("results", "is_lossy", "is_uncertain"),
    [
        ("-" + "+" * 23, False, True),
        ("-" + "+" * 24, False, False),
        ("---+" * 3, False, True),
        ("-+" * 4, True, False),
        ("-+" * 4 + "+" * 58, True, True),
        ("-+" * 4 + "+" * 59, False, False),
    ],
)
def test_loss_has_hysteresis(results: str, is_lossy: bool, is_uncertain: bool) -> None:
    estimate = estimate_of(results)
    assert (estimate.cost.is_lossy, estimate.is_loss_uncertain) == (is_lossy, is_uncertain)


def test_long_gaps_are_outages_only_on_a_link_that_otherwise_works() -> None:
    assert estimate_of(("++++" + OUTAGE) * 2).cost.is_flapping
    assert not estimate_of(OUTAGE * 2).cost.is_flapping
    assert not estimate_of("-+" * 4 + ("++++" + OUTAGE) * 2).cost.is_flapping


def costs_after(*series: tuple[float, list[int]]) -> list[int]:
    """Return the cost after each series of round trips, which are given with their time."""
    estimate, costs = Estimator(POLICY), []
    for now, series_ms in series:
        for each_ms in series_ms:
            estimate.add_round_trip(each_ms / 1000, each_ms / 1000, now)
        costs.append(estimate.cost.round_trip_ms)
    return costs


def test_the_latency_follows_lasting_changes_but_no_queue_or_jitter() -> None:
    series_ms = ([40] * 5, [300] * 4, [43] * 5, [30, 50] * 5, [80] * 5, [1] * 5)
    assert costs_after(*enumerate(series_ms)) == [40, 40, 40, 40, 80, 0]


@pytest.mark.parametrize(
    ("second_rise_at", "costs"), [(10.9, [600, 600, 40]), (11.0, [300, 40, 40])]
)
def test_a_cost_that_rises_twice_within_ten_seconds_is_doubled_and_held_for_forty(
    second_rise_at: float, costs: list[int]
) -> None:
    steps = [(0, 40), (1, 100), (second_rise_at, 300), (50.8, 40), (51, 40)]
    assert costs_after(*((at, [ms] * 5) for at, ms in steps)) == [40, 100, *costs]


def test_one_rise_just_after_a_hold_starts_the_next() -> None:
    steps = [(0, 40), (1, 100), (2, 300), (42, 40), (51, 100), (52, 40)]
    assert costs_after(*((at, [ms] * 5) for at, ms in steps))[3:] == [40, 200, 200]


def costs_under_jitter(
    estimate: Estimator, rng: random.Random, delay_ms: float, jitter_ms: float, pings: int
) -> list[int]:
    """Return the cost after each ping over a link with this delay and jitter in each direction."""
    costs = []
    for _ in range(pings):
        seconds = sum(delay_ms + rng.uniform(-jitter_ms, jitter_ms) for _ in range(2)) / 1000
        estimate.add_round_trip(seconds, seconds, next(MINUTES))
        costs.append(estimate.cost.round_trip_ms)
    return costs


@pytest.mark.parametrize(("delay_ms", "jitter_ms"), [(20, 10), (100, 20), (20, 20), (3, 2)])
def test_steady_jitter_leaves_the_cost_alone(delay_ms: int, jitter_ms: int) -> None:
    for seed in range(5):
        estimate, rng = Estimator(POLICY), random.Random(seed)
        costs_under_jitter(estimate, rng, 0.2, 0, pings=40)
        settled = costs_under_jitter(estimate, rng, delay_ms, jitter_ms, pings=700)[100:]
        assert len(set(settled)) == 1
        assert settled[0] == pytest.approx(2 * delay_ms, abs=jitter_ms)


@pytest.mark.parametrize(
    ("delay_ms", "jitter_ms", "pings"), [(200, 10, 5), (5, 0, 5), (70, 10, 32), (40, 0, 20)]
)
def test_jitter_hides_no_step_of_the_delay(delay_ms: int, jitter_ms: int, pings: int) -> None:
    estimate, rng = Estimator(POLICY), random.Random(0)
    costs_under_jitter(estimate, rng, 50, 10, pings=100)
    costs = costs_under_jitter(estimate, rng, delay_ms, jitter_ms, pings)
    assert costs[-1] == pytest.approx(2 * delay_ms, abs=jitter_ms)


@pytest.mark.parametrize("share", [0.2, 0.36, 0.5])
def test_a_lossy_link_is_found_and_stays_lossy(share: float) -> None:
    rng = random.Random(0)
    results = "".join("-" if rng.random() < share else "+" for _ in range(1000))
    assert all(estimate_of(results[:end]).cost.is_lossy for end in range(150, 1000, 50))


def test_loss_is_advertised_from_when_another_link_has_proven_clean_until_it_ends() -> None:
    near = Neighborhood(5)
    near.degrade(2)
    assert not near.links.costs()
    near.run(2)
    assert (near.take_changes(), near.advertised("lossy")) == (True, {2})
    assert [peer for peer in near.pinged() if peer != 2] == [3] * 60
    near.run(40)
    assert not near.take_changes()
    near.lossy.clear()
    near.run(6)
    assert (near.take_changes(), near.links.costs()) == (True, {})


def test_a_link_that_is_avoided_already_stays_so_during_the_comparison() -> None:
    near = Neighborhood(4, node(1, down=[2]))
    near.degrade(2)
    assert near.advertised("lossy") == {2}


def test_uniform_loss_is_not_advertised() -> None:
    near = Neighborhood(4)
    near.lossy.update([2, 3, 4])
    near.degrade(2)
    near.run(20)
    assert (near.take_changes(), near.links.costs()) == (False, {})


def test_under_widespread_loss_only_pod_traffic_starts_the_search_for_a_clean_link() -> None:
    near = Neighborhood(5)
    near.lossy.update([2, 3, 4])
    near.degrade(2)
    near.run(10)
    assert (5 in near.pinged(), near.links.costs()) == (False, {})
    for _ in range(7):
        near.links.neighbor_is_busy(2, near.now)
        near.run(1)
    assert 2 in near.advertised("lossy")


@pytest.mark.parametrize(("is_busy", "budget"), [(False, 15), (True, MAX_SAVED + 9 * PINGS_EACH_S)])
def test_all_links_share_one_budget(is_busy: bool, budget: int) -> None:
    near = Neighborhood(21)
    for _ in range(9):
        for neighbor in near.links.neighbors():
            near.links.measure(neighbor, near.now)
            if is_busy:
                near.links.neighbor_is_busy(neighbor, near.now)
        near.run(1)
    checks = 9 * 20
    assert checks < len(near.pinged()) <= checks + budget
