"""The runs that are tried when the exact run of a replay file passes."""

from __future__ import annotations

import itertools
import random

from hypothesis import given
from hypothesis import strategies as st

from podwire.testing.search.core.generator import WEIGHTS, Targets, draw_steps
from podwire.testing.search.core.neighbors import MAX_NEIGHBORS, Neighbor, neighbors
from podwire.testing.search.core.scope import Scope
from podwire.testing.search.core.steps import MS, SECOND, Step

NODES = ("node-0", "node-1", "node-2", "node-3")
# The test's client runs on node-3.
TARGETS = Targets(
    pods=("client", "db-0", "db-1", "db-proxy-0", "store"),
    nodes=NODES,
    peers=NODES,
    programs=("db-0", "db-1", "db-proxy-0", "store"),
    machines=NODES[:3],
    hosts=frozenset({("db-0", "node-0"), ("db-1", "node-1"), ("store", "node-2")}),
)
KINDS = tuple(kind for kind in WEIGHTS if TARGETS.allows(kind))
SCOPE = Scope(TARGETS, KINDS)


def fault(kind: str, *places: str, at_us: int = SECOND, block: int = 0) -> Step:
    return Step(at_us, SECOND, kind, places, block=block)


def near(*steps: Step, scope: Scope = SCOPE, **pod_nodes: str) -> list[Neighbor]:
    return neighbors(Neighbor(steps, seed=7, setup_seed=3), [scope], pod_nodes)


def names_in(runs: list[Neighbor]) -> set[str]:
    return {name for run in runs for step in run.steps for name in step.names}


def test_the_other_replica_comes_first_with_the_same_seeds() -> None:
    runs = near(fault("hang", "db-0"))
    assert runs[0] == Neighbor((fault("hang", "db-1"),), 7, 3, None, ("db-1 instead of db-0",))
    assert names_in(runs) == {"db-0", "db-1"}


def test_two_replicas_exchange_their_faults() -> None:
    first, *_ = near(fault("crash", "db-0"), fault("cut", "db-1,store", "db-0", at_us=2 * SECOND))
    assert [step.places for step in first.steps] == [("db-1",), ("db-0,store", "db-1")]
    assert first.differences == ("db-1 instead of db-0", "db-0 instead of db-1")


def test_exchanging_the_sides_of_a_cut_counts_only_if_it_has_a_direction() -> None:
    cut = fault("cut", "db-0", "db-1")
    assert near(cut)[0].steps[0].at_us != cut.at_us
    one_way = cut._replace(options=(("one_way", True),))
    assert near(one_way)[0].steps == (one_way._replace(places=("db-1", "db-0")),)


def test_a_fault_follows_its_pod_before_it_tries_other_nodes() -> None:
    first, second, *_ = near(fault("poweroff", "node-0"), store="node-0")
    assert (first.steps[0].places, second.steps[0].places) == (("node-2",), ("node-1",))
    assert first.differences == ("node-2 instead of node-0",)


def test_a_spared_node_is_never_stopped_even_if_the_file_names_it() -> None:
    assert names_in(near(fault("crash", "node-0"))) == {"node-0", "node-1", "node-2"}
    assert names_in(near(fault("crash", "node-3"))) == {"node-0", "node-1", "node-2"}


def test_a_replica_that_is_no_target_gets_no_fault() -> None:
    scope = Scope(Targets(pods=("db-1",), programs=("db-1",), peers=NODES), KINDS)
    assert names_in(near(fault("crash", "db-1"), scope=scope)) == {"db-1"}


def test_a_pod_without_a_number_has_no_replicas() -> None:
    scope = Scope(Targets(programs=("db", "db-0")), KINDS)
    assert names_in(near(fault("crash", "db"), scope=scope)) == {"db"}


def test_the_nodes_get_other_seeds_in_turn() -> None:
    runs = [run for run in near(fault("crash", "node-0")) if run.seed != 7]
    assert [run.steps[0].places[0] for run in runs[:6]] == [*NODES[:3], *NODES[:3]]


def test_each_fault_must_be_permitted_by_its_own_block() -> None:
    narrow = Scope(Targets(programs=("db-0",)), KINDS)
    recorded = Neighbor((fault("crash", "db-0", block=1),), seed=0)
    assert names_in(neighbors(recorded, [SCOPE, narrow], {})) == {"db-0"}


def test_a_kind_that_the_block_no_longer_permits_has_no_neighbors() -> None:
    assert near(fault("crash", "db-0"), scope=Scope(TARGETS, ("cut",))) == []


def test_without_the_arguments_of_the_block_only_replicas_are_exchanged() -> None:
    guessed = SCOPE._replace(is_guessed=True)
    runs = near(fault("crash", "node-0"), fault("cut", "db-0"), scope=guessed, store="node-0")
    assert names_in(runs) == {"node-0", "db-0", "db-1"}


def test_a_fault_is_shifted_both_ways_by_less_than_a_request() -> None:
    runs = [run for run in near(fault("cut", "store")) if run.seed == 7]
    shifts = [run.steps[0].at_us - SECOND for run in runs]
    assert shifts[:2] == [400, -400]
    assert {200, -200, 2 * MS, -2 * MS} <= set(shifts)
    assert [run.differences for run in runs[:2]] == [
        ("the fault 0.4ms later",),
        ("the fault 0.4ms earlier",),
    ]


def test_the_last_fault_is_also_shifted_alone() -> None:
    runs = near(fault("cut", "store"), fault("crash", "store", at_us=2 * SECOND))
    starts = {run.differences: [step.at_us for step in run.steps] for run in runs}
    assert starts["the faults 0.4ms later",] == [SECOND + 400, 2 * SECOND + 400]
    assert starts["the last fault 0.4ms later",] == [SECOND, 2 * SECOND + 400]


def test_other_seeds_apply_from_the_start_and_reach_each_replica() -> None:
    runs = [run for run in near(fault("hang", "db-0")) if run.seed != 7]
    assert len({run.seed for run in runs}) == len(runs) >= MAX_NEIGHBORS // 4
    assert {run.setup_seed for run in runs} == {None}
    assert len({run.jitter_us for run in runs}) > 1
    assert [run.steps for run in runs[:2]] == [(fault("hang", "db-0"),), (fault("hang", "db-1"),)]
    assert runs[0].differences == ("seed 8 instead of 7",)
    assert runs[2].differences == ("seed 10 instead of 7, with random delays of up to 0.02ms",)


def test_a_failure_without_faults_gets_other_seeds() -> None:
    assert len({run.seed for run in near()} - {7}) == MAX_NEIGHBORS


@given(st.integers(0, 2**32), st.integers(1, 6))
def test_neighbors_are_distinct_and_no_harsher_than_the_recorded_run(seed: int, count: int) -> None:
    drawn = draw_steps(random.Random(seed).random, TARGETS, KINDS, length_s=0.01)
    steps = tuple(itertools.islice(drawn, count))
    runs = near(*steps)
    assert len({run._replace(differences=()) for run in runs}) == MAX_NEIGHBORS
    for run in runs:
        assert run.differences
        assert (run.steps, run.seed) != (steps, 7)
        assert all(SCOPE.permits(step) and step.at_us >= 0 for step in run.steps)
        assert sorted((s.fault, s.for_us) for s in run.steps) == sorted(
            (s.fault, s.for_us) for s in steps
        )
