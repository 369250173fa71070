"""What a repair deletes of a user's configuration, and whether a trial can show its effect."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.routing.deletions import discarded_subnets, removal_at
from podwire.diagnosis.core.views.places import place_at
from tests.support.diagnosis.evidence import Fields, mismatch, route
from tests.support.diagnosis.packets import NODE_0, NODE_1, NODE_1_IP, WEB_IP, deviating, scene

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Removal


def added_route(prefix: str, **fields: Any) -> Fields:
    repair = f"ip route del {prefix}"
    return mismatch("foreign-route", prefix, daemon="", repair=repair, table="main", **fields)


def added_address(address: str) -> Fields:
    prefix = f"{address}/32"
    repair = f"ip addr del {prefix} dev eth0"
    return mismatch("foreign-address", prefix, daemon="", found=prefix, repair=repair)


def removal(deviation: Fields, *changes: tuple[Any, ...]) -> Removal | None:
    """Return what the repair of a deviation on node-0 deletes, in a ``scene`` with changes."""
    evidence = scene(deviating(NODE_0, deviation), *changes)
    return removal_at([place_at(evidence, *NODE_0)], deviation, evidence)


def learned(prefix: str) -> tuple[Any, ...]:
    """Return the change for ``scene`` in which node-1 has a route from BGP."""
    return NODE_1, {"routes": [route(prefix, protocol="bird")]}


@pytest.mark.parametrize(
    "deviation",
    [
        mismatch("route", "10.244.1.0/24", repair="ip route del 10.244.1.0/24"),
        mismatch("shadow", "10.244.1.0/24", repair="ip route replace 10.244.1.0/24 dev eth0"),
    ],
)
def test_only_the_deletion_of_a_users_state_is_a_removal(deviation: Fields) -> None:
    assert removal(deviation) is None


def test_the_removal_of_a_plain_route_has_only_its_command() -> None:
    found = removal(added_route("192.168.7.0/24"))
    assert found.deletions == (("node-0", "root", ("ip", "route", "del", "192.168.7.0/24")),)
    assert not found.needs_reaction
    assert not found.withdrawals


def test_bgp_withdraws_a_prefix_that_only_the_user_has_added() -> None:
    prefix = "192.168.7.0/24"
    found = removal(added_route(prefix), (NODE_0, {"routes": [route(prefix)]}), learned(prefix))
    assert found.withdrawals == (
        ("node-1", "root", ("ip", "route", "del", prefix, "proto", "bird")),
    )
    assert not found.needs_reaction


@pytest.mark.parametrize("prefix", ["10.244.2.0/24", f"{WEB_IP}/32"])
def test_a_prefix_with_a_rightful_origin_needs_the_reaction_of_bgp(prefix: str) -> None:
    found = removal(added_route(prefix), learned(prefix))
    assert found.needs_reaction
    assert not found.withdrawals
    assert not removal(added_route(prefix)).needs_reaction


@pytest.mark.parametrize(
    ("address", "is_contested"), [(NODE_1_IP, True), (WEB_IP, True), ("192.168.7.1", False)]
)
def test_a_contested_address_needs_the_reaction_of_neighbors(
    address: str, is_contested: bool
) -> None:
    assert removal(added_address(address)).needs_reaction is is_contested


def test_a_blackhole_for_a_next_hop_makes_bird_discard_the_subnets_behind_it() -> None:
    blackhole = added_route(f"{NODE_1_IP}/32")
    routes = [
        route("172.18.0.0/24", protocol="kernel"),
        route(f"{NODE_1_IP}/32", type="blackhole"),
        route("10.244.1.0/24", protocol="bird", type="unreachable"),
        route("10.244.2.0/24", protocol="bird", type="unreachable"),
    ]
    evidence = scene((NODE_0, {"routes": routes}))
    place = place_at(evidence, *NODE_0)
    assert discarded_subnets(place, blackhole, evidence) == ["10.244.1.0/24"]
    assert discarded_subnets(place, blackhole | {"device": "eth0"}, evidence) == []
    assert discarded_subnets(place, blackhole | {"table": "100"}, evidence) == []
    assert removal(blackhole, (NODE_0, {"routes": routes})).needs_reaction
