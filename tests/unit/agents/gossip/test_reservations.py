"""Separately started nodes take distinct subnets, even if gossip does not connect them."""

from __future__ import annotations

import logging
import random
from typing import TYPE_CHECKING
from unittest.mock import Mock

from podwire.agents.gossip.core.subnets import Known, SubnetPlan
from podwire.agents.gossip.node.reservations import SUBNET_FILE, reserved_subnets
from podwire.agents.gossip.node.subnets import OwnSubnets
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from pathlib import Path

# The plan of every node that is not among the two of the cluster file.
PLAN = SubnetPlan(Prefix.parse("10.244.0.0/22"), 24, 2, 3)


def start(root: Path, after_reads: Iterable[Callable[[], object]] = ()) -> str:
    """Start a node, and return its subnet; ``after_reads`` follow its reads of the other files."""
    interruptions = iter(after_reads)

    def reserved() -> frozenset[Prefix]:
        found = reserved_subnets(root)
        next(interruptions, lambda: None)()
        return found

    subnets = OwnSubnets(
        PLAN,
        root / SUBNET_FILE,
        Mock(subnets=()),
        Mock(),
        rng=random.Random(0),
        log=logging.getLogger(__name__),
        known=lambda: Known(frozenset(), frozenset()),
        announce=Mock(),
        renew_pods=Mock(),
        reserved=reserved,
    )
    subnets.start(0.0)
    return str(subnets.current[0])


def test_a_node_yields_to_one_that_chose_the_same_subnet_a_moment_earlier(tmp_path: Path) -> None:
    assert start(tmp_path / "a", [lambda: start(tmp_path / "b")]) == "10.244.3.0/24"
    assert start(tmp_path / "b") == "10.244.2.0/24"


def test_a_choice_is_visible_to_others_before_it_is_final(tmp_path: Path) -> None:
    assert start(tmp_path / "a", [lambda: None, lambda: start(tmp_path / "b")]) == "10.244.2.0/24"
    assert start(tmp_path / "b") == "10.244.3.0/24"


def test_a_subnet_of_a_node_that_never_ran_is_taken_before_a_stopped_ones(tmp_path: Path) -> None:
    taken = [start(tmp_path / name) for name in "abcd"]
    assert taken[:2] == ["10.244.2.0/24", "10.244.3.0/24"]
    assert sorted(taken[2:]) == ["10.244.0.0/24", "10.244.1.0/24"]
