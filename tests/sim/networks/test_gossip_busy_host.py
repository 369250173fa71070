"""A hundred members on a host that has little CPU time for them."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core.streams import MemberState
from tests.support.networks.busy_members import BusyWorld

COUNT = 100


@pytest.mark.slow
def test_an_update_reaches_all_members_quickly() -> None:
    world = BusyWorld(COUNT, work_s=0.1)
    world.run(10)
    one, seen = world.hosts[7], {}
    world.on_event = lambda host: seen.setdefault(host.number, world.now)
    since = world.now
    one.member.set_meta(b"new")
    world.settle(one)
    world.run(2)
    assert all(host.member.member(one.name).meta == b"new" for host in world.hosts)
    assert max(seen.values()) - since < 0.1


@pytest.mark.slow
@pytest.mark.parametrize("slice_s", [0.003, 0.015])
def test_starved_members_do_not_mark_each_other_as_dead(slice_s: float) -> None:
    # Each waits for its turn 0.15 or 0.75 s on average, and some for several seconds.
    world = BusyWorld(COUNT, work_s=3.0, slice_s=slice_s)
    world.run(60)
    assert world.changes(MemberState.SUSPECT) == []
