"""Which flows are walked before a remedy deletes something, and which results forbid it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.diagnosis.core.flows.removal_trials import flows_to_try, objection
from podwire.diagnosis.core.model.attempt import Effect, Flow
from podwire.diagnosis.core.model.finding import Removal
from podwire.emulator.host.control.node_changes import Deletion
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.packets import CLIENT_IP, NODE_0_IP, NODE_1_IP, WEB_IP, scene

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

GOAL = Flow("node-0", CLIENT_IP, WEB_IP, 80, "tcp")
OTHER = Flow("node-0", NODE_0_IP, WEB_IP, 80, "tcp")
BETWEEN_NODES = Flow("node-0", NODE_0_IP, NODE_1_IP, 0, "icmp")
OF_ROUTE = Removal((Deletion("node-0", "root", ("ip", "route", "del", "10.244.1.0/25")),))
OF_CONFLICT = OF_ROUTE._replace(needs_reaction=True)
OF_DROP = OF_ROUTE._replace(is_of_drop=True)
USELESS = "no failing connection was seen to get further"
UNCHECKED = "not all connections that may need it could be checked"


@pytest.mark.parametrize("removal", [OF_ROUTE, OF_CONFLICT, OF_DROP])
def test_no_removal_may_break_a_working_flow(removal: Removal) -> None:
    effects = {GOAL: Effect.REPAIRS, OTHER: Effect.BREAKS}
    assert objection(removal, effects, [GOAL], scene()) == (
        "the working connection from node-0 to 10.244.1.5:80 would fail; "
        "change it so that both work"
    )


@pytest.mark.parametrize(
    ("removal", "effects", "reason"),
    [
        (OF_ROUTE, {GOAL: Effect.REPAIRS, OTHER: Effect.NONE}, ""),
        (OF_ROUTE, {GOAL: Effect.FURTHER}, ""),
        (OF_ROUTE, {GOAL: Effect.NONE}, USELESS),
        (OF_ROUTE, {GOAL: Effect.NONE, OTHER: Effect.REPAIRS}, USELESS),
        (OF_ROUTE, {GOAL: Effect.NONE, BETWEEN_NODES: Effect.REPAIRS}, ""),
        (OF_ROUTE, {GOAL: Effect.REPAIRS, OTHER: Effect.UNKNOWN}, UNCHECKED),
        (OF_CONFLICT, {GOAL: Effect.NONE}, ""),
        (OF_CONFLICT, {OTHER: Effect.UNKNOWN}, UNCHECKED),
        (OF_DROP, {GOAL: Effect.NONE, OTHER: Effect.UNKNOWN}, ""),
    ],
)
def test_a_removal_must_help_the_traced_flow(
    removal: Removal, effects: dict[Flow, Effect], reason: str
) -> None:
    assert objection(removal, effects, [GOAL], scene()) == reason


def test_without_a_traced_flow_any_failing_one_counts() -> None:
    assert objection(OF_ROUTE, {OTHER: Effect.FURTHER}, [], scene()) == ""
    assert objection(OF_ROUTE, {OTHER: Effect.NONE}, [], scene()) == USELESS


def with_added_address(address: str) -> Evidence:
    """Return a cluster in which a user has given node-1 an address, and bound a server to it."""
    added = build.mismatch("foreign-address", f"{address}/32", found=f"{address}/32", daemon="")
    state = {"deviations": [added], "listeners": [build.listener(5432, address=address)]}
    return scene((("node-1", "root"), state))


def test_the_lost_flows_come_first_and_none_is_walked_twice() -> None:
    flows = flows_to_try(OF_ROUTE, [GOAL, BETWEEN_NODES], scene())
    assert flows[:2] == [GOAL, BETWEEN_NODES]
    assert len(set(flows)) == len(flows) > 2


def test_the_clients_of_an_added_address_are_walked() -> None:
    flows = flows_to_try(OF_ROUTE, [], with_added_address("192.168.7.1"))
    assert Flow("node-1", NODE_1_IP, "192.168.7.1", 5432, "tcp") in flows
    assert Flow("node-0", NODE_0_IP, "192.168.7.1", 5432, "tcp") in flows
    assert Flow("node-0", NODE_0_IP, "192.168.7.1", 0, "icmp") in flows


def test_other_machines_do_not_depend_on_an_added_address_in_the_pod_range() -> None:
    flows = flows_to_try(OF_ROUTE, [], with_added_address("10.244.9.1"))
    assert {flow.node for flow in flows if flow.address == "10.244.9.1"} == {"node-1"}


def test_a_contested_address_is_not_walked_before_the_neighbors_have_reacted() -> None:
    command = ("ip", "addr", "del", "192.168.7.1/32", "dev", "eth0")
    removal = Removal((Deletion("node-1", "root", command),), needs_reaction=True)
    flows = flows_to_try(removal, [GOAL], with_added_address("192.168.7.1"))
    assert Flow("node-1", NODE_1_IP, NODE_0_IP, 0, "icmp") in flows
    assert not {"192.168.7.1", WEB_IP} & {flow.address for flow in flows}
