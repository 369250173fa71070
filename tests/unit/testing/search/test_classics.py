"""The list of classic faults, single replicas, and the statement of what a search has covered."""

from __future__ import annotations

import itertools
import random

import pytest

from podwire.testing.search.core import classics, coverage
from podwire.testing.search.core.generator import Targets, draw_step, draw_steps
from podwire.testing.search.core.scope import Arguments, Scope
from podwire.testing.search.core.steps import MS, SECOND, Step

KINDS = ("cut", "hang", "crash")
WEB = Targets(
    pods=("job/w",),
    programs=("job/w",),
    disruptions=(("delete_pod", "job/w"), ("rollout_restart", "job/w")),
    replicas=("job/w#0", "job/w#1", "job/w#2"),
)


def scope_of(servers: str, others: str = "", kinds: tuple[str, ...] = KINDS) -> Scope:
    names = tuple(sorted(f"{servers} {others}".split()))
    targets = Targets((*names, "session"), programs=names, servers=frozenset(servers.split()))
    return Scope(targets, kinds)


def listed(scope: Scope) -> list[str]:
    return [
        " + ".join(f"{step.fault} {'|'.join(step.places)}" for step in scenario)
        for scenario in classics.scenarios(scope, 8)
    ]


def test_ten_runs_isolate_freeze_and_crash_each_of_three_servers_and_bridge_them() -> None:
    assert listed(scope_of("a b c", "app"))[:21] == [
        *("cut a|b,c", "cut b|a,c", "cut c|a,b", "hang a", "hang b", "hang c"),
        *("cut a|b,c + crash a", "cut b|a,c + crash b", "cut c|a,b + crash c", "cut a|b"),
        *("crash a", "crash b", "crash c", "crash app", "hang app"),
        *("cut a", "cut b", "cut c", "cut app", "cut a|c", "cut b|c"),
    ]


def test_two_members_have_one_partition_and_no_bridge() -> None:
    assert listed(scope_of("a", "b")) == [
        *("cut a|b", "hang a", "hang b", "cut a|b + crash a", "cut a|b + crash b"),
        *("crash a", "crash b", "cut a", "cut b", "cut a|b + cut a", "cut a|b + cut b"),
        *("crash a + crash b", "crash b + crash a", "cut a|b + hang b", "cut a|b + hang a"),
    ]
    assert listed(scope_of("a b", "app"))[0] == "cut a|b"


def test_a_replica_is_isolated_with_and_without_the_other_servers() -> None:
    assert {"cut db-0|db-1,web", "cut db-0|db-1"} <= {*listed(scope_of("db-0 db-1 web"))[:4]}
    assert listed(Scope(WEB, KINDS))[0] == "cut job/w#0|job/w#1,job/w#2"


def test_the_list_keeps_to_the_kinds_and_targets_of_the_block() -> None:
    assert listed(scope_of("a")) == ["hang a", "crash a", "cut a"]
    assert listed(scope_of("a b", kinds=("hang", "loss"))) == ["hang a", "hang b"]
    nodes = Targets(nodes=("n0",), machines=("n0",), peers=("n0", "n1", "n2"))
    assert listed(Scope(nodes, ("cut",), Arguments(("n0",)))) == ["cut n0|n1,n2"]
    assert listed(Scope(nodes, KINDS)) == []


def test_the_list_is_bounded_and_needs_time() -> None:
    assert len(listed(scope_of(" ".join("abcdefghijkl")))) == classics.MAX_SCENARIOS
    assert classics.scenarios(scope_of("a"), 0.29) == [] != classics.scenarios(scope_of("a"), 0.3)


def test_the_faults_scale_with_the_block_and_heal_inside_it() -> None:
    def times_ms(chance: float, length_s: float) -> list[tuple[float, float]]:
        steps = classics.timed(lambda: chance, (fault("cut a"), fault("crash a")), length_s)
        return [(step.at_us / MS, step.ends_us / MS) for step in steps]

    assert times_ms(0, 10) == [(500, 7500), (4000, 7500)]
    assert times_ms(1, 1) == [(150, 850), (500, 850)]
    assert times_ms(0, 1000)[0] == (50_000, 110_000)


def test_later_scenarios_take_turns_with_other_runs() -> None:
    assert [*classics.positions(12, first=5)] == [*range(5, 15), 16, 18]


def test_the_list_waits_for_guided_runs_only_if_nothing_is_replicated() -> None:
    def first(names: str, *targets: str, is_guided: bool = True) -> int:
        scope = scope_of(names)._replace(arguments=Arguments(targets or None))
        return classics.first_run([scope], is_guided=is_guided)

    assert first("a b") == first("a", "a") == 30
    assert classics.first_run([scope_of("a"), scope_of("a-0 a-1")], is_guided=True) == 0
    assert first("a b", is_guided=False) == first("a-0 a-1") == first("a b", "a", "b") == 0


def test_every_random_fault_can_hit_one_replica_or_the_workload() -> None:
    uniform = random.Random(0).random
    for kind in (*KINDS, "one_way", "loss", "delay", "reset", "delete_pod", "rollout_restart"):
        steps = [draw_step(uniform, WEB, [kind], 0, 1)[0] for _ in range(50)]
        replicas = () if kind == "rollout_restart" else WEB.replicas
        assert {name for step in steps for name in step.names} == {"job/w", *replicas}
        assert all(map(Scope(WEB, (kind,)).permits, steps))


def test_a_replica_is_not_stopped_together_with_its_workload() -> None:
    whole, one, other = (fault(f"hang job/w{suffix}") for suffix in ("", "#0", "#1"))
    assert WEB.conflict(whole, one)
    assert WEB.conflict(one, whole)
    assert not WEB.conflict(one, other)


def fault(text: str, at_s: float = 0, for_s: float = 1) -> Step:
    kind, *places = text.split()
    return Step(round(at_s * SECOND), round(for_s * SECOND), kind, tuple(places))


def covered(*steps: Step) -> dict[str, float]:
    rows = coverage.of_run([scope_of("a b c")], [10], steps)
    return {
        name if row == "faults" else f"{row} {name}": seconds
        for row, longest in rows.items()
        for name, seconds in longest.items()
        if seconds is not None
    }


def test_only_the_time_inside_the_block_counts() -> None:
    assert covered(fault("hang a", 8, 60), fault("crash b", 10)) == {"hang": 2, "frozen a": 2}
    assert covered(fault("crash dns", 9), fault("reset a", 1, 0)) == {"dns": 1, "reset": 0}
    assert covered(fault("hang a")._replace(block=1)) == {}


def test_a_member_is_isolated_only_from_all_peers_while_clients_reach_it() -> None:
    assert covered(fault("cut b,c a", 9)) == {"cut": 1, "isolated a": 1}
    assert covered(fault("cut a b", 9)) == {"cut": 1, "a bridge": 1}
    for sides in ("a", "a b,c,session", "a,b session"):
        assert covered(fault(f"cut {sides}", 9)) == {"cut": 1}
    assert covered(fault("cut a b,c", 9)._replace(options=(("one_way", True),))) == {"one_way": 1}


def test_consecutive_faults_do_not_overlap() -> None:
    assert coverage.OVERLAP not in covered(fault("hang a"), fault("hang b", 1))
    assert covered(fault("hang a", 0, 3), fault("hang b", 1, 5))[coverage.OVERLAP] == 2


def test_the_lines_name_what_was_and_was_not_tried() -> None:
    scope = scope_of("a b c", kinds=("cut", "hang"))
    steps = [fault("hang a", 0, 2.19), fault("hang a"), fault("hang b", 0, 5)]
    runs = [coverage.of_run([scope], [10], [step]) for step in steps]
    assert coverage.lines_of(coverage.merged(runs), {}) == [
        "cut from peers: never singled out: a, b, c",
        "frozen: a, b (for at least 2.1s); never singled out: c",
        "tried: hang, healing inside the block",
        "packets not counted: hang",
        "never tried: cut, one_way, loss, delay, crash, poweroff, reset, delete_pod, "
        "rollout_restart, drain, dns, overlapping faults, a bridge",
        "never tried: faults longer than 5s; "
        "use chaos(max_duration=SECONDS) and a block that outlasts them",
        "never tried: the control plane; use chaos(control_plane=True)",
    ]
    assert coverage.lines_of({"crashed": {"a": 0.0259}}, {}) == ["crashed: a (for at least 25ms)"]


def with_control_plane(scope: Scope) -> Scope:
    arguments = scope.arguments._replace(control_plane=True)
    return scope._replace(targets=scope.targets.with_control_plane(), arguments=arguments)


def test_the_control_plane_fails_within_ten_runs_and_is_no_member() -> None:
    scope = with_control_plane(scope_of("a b c"))
    assert classics.first_run([scope], is_guided=True) == 0
    assert listed(scope)[5:10] == [
        "hang c",
        "crash controlplane",
        "hang controlplane",
        "crash etcd",
        "hang etcd",
    ]
    assert "cut controlplane" in listed(scope)
    nodes = Scope(Targets(nodes=("n0",), machines=("n0",)), KINDS, Arguments(("n0",)))
    assert classics.members(with_control_plane(nodes)) == ["n0"]


@pytest.mark.parametrize(("target", "heading"), [("a", "never tried"), ("etcd", "tried")])
def test_the_lines_suggest_no_control_plane_that_is_a_target(target: str, heading: str) -> None:
    rows = coverage.of_run([with_control_plane(scope_of("a"))], [10], [fault(f"hang {target}")])
    (line,) = [line for line in coverage.lines_of(rows, {}) if "the control plane" in line]
    assert line.startswith(heading)
    assert "control_plane=" not in line


@pytest.mark.parametrize("length_s", [None, 1000])
@pytest.mark.parametrize("limit_s", [0.5, 127])
def test_random_faults_approach_the_maximum_duration(
    limit_s: float, length_s: float | None
) -> None:
    scope = scope_of("a b")._replace(arguments=Arguments(max_duration=limit_s))
    durations_s = []
    for seed in range(20):
        steps = draw_steps(random.Random(seed).random, scope.targets, KINDS, length_s, limit_s)
        durations_s += [
            scope.shortened(step).for_us / SECOND for step in itertools.islice(steps, 50)
        ]
    assert 0.9 * limit_s < max(durations_s) <= limit_s
