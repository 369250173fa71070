"""When a node reports its subnets to the Protocol view."""

from __future__ import annotations

from podwire.agents.node.control.live.own_subnets import MAX_SUBNETS, OwnSubnets
from podwire.emulator.host.control.routing_state import RoutingState, Subnet


def following(*readings: list[Subnet]) -> OwnSubnets:
    return OwnSubnets((RoutingState(tuple(each)) for each in readings).__next__)


def test_a_lease_is_reported_again_only_when_it_is_renewed_or_lost() -> None:
    own = following(*([Subnet("10.2.1.0/24", left_s)] for left_s in (60, 58.9, 60)), [])
    assert own.change(0)["expires_in"] == 60
    assert own.change(0.5) is own.change(1) is None
    assert own.change(2)["expires_in"] == 60
    assert own.change(3)["subnets"] == []


def test_a_short_lease_is_read_again_before_it_would_expire() -> None:
    own = following([Subnet("10.2.1.0/24", 1)], [Subnet("10.2.1.0/24", 2)])
    own.change(0)
    assert own.change(0.4)["expires_in"] == 2


def test_many_blocks_are_counted_and_reported_once() -> None:
    blocks = [Subnet(f"10.2.{index}.0/26") for index in range(20)]
    own = following(blocks, blocks)
    event = own.change(0)
    assert (len(event["subnets"]), event["count"]) == (MAX_SUBNETS, 20)
    assert own.change(1) is None
