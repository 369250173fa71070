"""The values of ``podwire.Node``, their selection, and the events between two states."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire import Node, Route, Session, Subnet, SyncNode, UsageError
from podwire.agents.node.core.routing_events import events_between
from podwire.emulator.host.control.routing_state import RoutingState
from podwire.testing.node import select_routes

DEFAULT = Route("0.0.0.0/0", gateway="172.17.4.1")
DIRECT = Route("10.2.1.0/24", "node-1", "172.17.4.202")
BACKUP = Route("10.2.1.0/24", "node-2", "172.17.4.203", metric=5)
IPV6 = Route("fd00:1::/64")
BGP = Session("BGP", "node-1", "172.17.4.202", "Established", up=True, expires_in=9.0)


def changes(old: RoutingState, new: RoutingState) -> list[str]:
    return [str(each) for each in events_between(old, new, 0.0)]


def test_a_repr_omits_defaults_and_rounds_times() -> None:
    assert repr(IPV6) == "Route(prefix='fd00:1::/64')"
    assert repr(Subnet("10.2.1.0/24", 9.8765)) == "Subnet(prefix='10.2.1.0/24', expires_in=9.9)"


@pytest.mark.parametrize(
    ("to", "expected"),
    [
        ("10.2.1.0/24", (DIRECT, BACKUP)),
        ("10.2.1.0/26", ()),
        ("10.2.1.7", (DIRECT,)),
        ("10.2.2.7", (DEFAULT,)),
        ("FD00:1:0::/64", (IPV6,)),
        ("fd00:2::1", ()),
    ],
)
def test_a_prefix_matches_exactly_and_an_address_best(to: str, expected: Any) -> None:
    assert select_routes([DEFAULT, DIRECT, BACKUP, IPV6], to) == expected


@pytest.mark.parametrize("to", ["node-1", "", "10.2.1.7/24", Subnet("10.2.1.0/24")])
def test_an_invalid_destination_is_rejected(to: Any) -> None:
    with pytest.raises(UsageError, match="pass an address or a prefix"):
        select_routes([], to)


def test_running_timers_and_new_names_of_gateways_are_no_events() -> None:
    old = RoutingState((Subnet("10.2.0.0/24", 9.0),), (replace(DIRECT, via=None),), (BGP,))
    new = RoutingState((Subnet("10.2.0.0/24", 8.0),), (DIRECT,), (replace(BGP, expires_in=8.0),))
    assert changes(old, new) == []


def test_a_session_changes_before_its_routes() -> None:
    old = RoutingState((), (DIRECT,), (BGP,))
    new = RoutingState((), (BACKUP,), (replace(BGP, state="Idle", error="Hold timer expired"),))
    assert changes(old, new) == [
        "BGP peer node-1 (172.17.4.202): Idle (Hold timer expired)",
        "route to 10.2.1.0/24 via node-1: removed",
        "route to 10.2.1.0/24 via node-2: added",
    ]


def test_the_sessions_of_two_families_are_distinct() -> None:
    both = RoutingState(sessions=(BGP, replace(BGP, address="fd00::2")))
    assert changes(both, RoutingState(sessions=(BGP,))) == ["BGP peer node-1 (fd00::2): removed"]


def test_the_synchronous_node_has_all_members() -> None:
    assert {name for name in vars(Node) if not name.startswith("_")} <= {*vars(SyncNode)}
