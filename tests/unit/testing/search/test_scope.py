"""A scope permits every fault that its block can draw, and none on a spared target."""

from __future__ import annotations

import itertools
import random

import pytest

from podwire.testing.search.core.generator import WEIGHTS, Targets, draw_steps
from podwire.testing.search.core.scope import Scope
from podwire.testing.search.core.steps import SECOND, Step

# The test's client runs on node-2, and node-3 has no target.
TARGETS = Targets(
    pods=("client", "db-0", "db-1", "deployment/web"),
    nodes=("node-0", "node-1", "node-2"),
    peers=("node-0", "node-1", "node-2", "node-3"),
    groups=("deployment/web",),
    programs=("db-0", "db-1", "deployment/web"),
    machines=("node-0", "node-1", "spine"),
    has_dns=True,
    uplinks=(("spine", "tor-0"),),
    disruptions=(
        ("delete_pod", "deployment/web"),
        ("rollout_restart", "deployment/web"),
        ("drain", "node-0"),
    ),
)
ALL_KINDS = tuple(WEIGHTS)


def fault(kind: str, *places: str, **options: object) -> Step:
    return Step(0, SECOND, kind, places, tuple(options.items()))


@pytest.mark.parametrize("kind", ALL_KINDS)
def test_a_drawn_fault_is_permitted_only_with_its_kind(kind: str) -> None:
    others = tuple(other for other in ALL_KINDS if other != kind)
    for step in itertools.islice(draw_steps(random.Random(0).random, TARGETS, [kind], 10), 100):
        assert Scope(TARGETS, (kind,)).permits(step), step
        assert not Scope(TARGETS, others).permits(step), step


@pytest.mark.parametrize(
    "step",
    [
        fault("crash", "client"),
        fault("hang", "node-2"),
        fault("poweroff", "db-0"),
        fault("poweroff", "dns"),
        fault("cut", "db-0", "db-2"),
        fault("cut", "node-3"),
        fault("cut", "node-0", "controlplane"),
        fault("cut", "spine", "tor-1"),
        fault("reset", "db-2"),
        fault("drain", "node-1"),
        fault("slow", "db-0"),
        fault("impair", "db-0", rate="1kbit"),
    ],
    ids=lambda step: f"{step.fault} {' '.join(step.places)}",
)
def test_a_fault_outside_the_targets_is_not_permitted(step: Step) -> None:
    assert not Scope(TARGETS, ALL_KINDS).permits(step)


def test_a_guessed_scope_only_protects_the_nodes_that_are_spared() -> None:
    scope = Scope(TARGETS, (), is_guessed=True)
    assert scope.permits(fault("crash", "controlplane"))
    assert scope.permits(fault("crash", "node-1"))
    assert scope.permits(fault("cut", "node-2"))
    assert not scope.permits(fault("crash", "node-2"))


def test_a_missing_link_gets_no_fault() -> None:
    unlinked = frozenset({("a", "c"), ("c", "a")})
    line = Targets(nodes=("a", "c"), peers=("a", "b", "c"), unlinked=unlinked)
    steps = itertools.islice(draw_steps(random.Random(0).random, line, ["cut"], 10), 30)
    assert {"".join(sorted(step.names)) for step in steps} == {"ab", "bc"}
    assert not Scope(line, ("cut",)).permits(fault("cut", "a", "c"))
