"""When a sweep starts, and what a node concludes while it lasts."""

from __future__ import annotations

import math

import pytest

from tests.support.networks.gossip_links import Neighborhood


def test_loss_on_another_link_postpones_the_sweep_until_the_verdict() -> None:
    near = Neighborhood()
    near.degrade(2)
    near.run(3)
    near.silent.add(3)
    near.links.check(3, near.now)
    near.run(0.6)
    assert near.links.swept_at == -math.inf
    near.run(0.1)
    assert near.links.swept_at > 0


@pytest.mark.parametrize(
    ("silent", "is_rerouting", "is_isolated"),
    [(3, False, False), (4, True, False), (5, False, True)],
)
def test_a_node_without_any_link_waits_for_no_paths(silent, is_rerouting, is_isolated) -> None:
    near = Neighborhood(6)
    near.silent.update(range(2, 2 + silent))
    near.links.sweep(0.0)
    near.run(0.3)
    assert near.links.is_rerouting(near.now) is is_rerouting
    assert near.links.is_isolated(near.now) is is_isolated
