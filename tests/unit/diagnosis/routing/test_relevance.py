"""Which working flows prove that a kernel's difference from its declaration is harmless."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.model.attempt import Flow
from podwire.diagnosis.core.routing.relevance import matters, witnesses
from podwire.diagnosis.core.views.places import place_at
from tests.support.diagnosis.evidence import Fields, mismatch, node_history, route, session
from tests.support.diagnosis.packets import (
    CLIENT_IP,
    NODE_0,
    NODE_0_IP,
    NODE_1,
    NODE_2,
    WEB_IP,
    deviating,
    scene,
)

OF_POD = Flow("node-0", CLIENT_IP, WEB_IP, 80, "tcp")
OF_NODE = Flow("node-0", NODE_0_IP, WEB_IP, 80, "tcp")
BOTH = (OF_POD, OF_NODE)
REROUTED = mismatch("route", "10.244.1.0/24", peer="node-1", found="via 172.18.0.12")
FLUSHED = mismatch("rules", "filter FORWARD", daemon="kube-proxy")
NO_DROPS = ("node-0", {"history": {"now": 1000.0, "drops": []}})


def is_finding(difference: Fields, working: tuple[Flow, ...], *changes: tuple[Any, ...]) -> bool:
    """Return whether a difference on node-0 matters, in a ``scene`` with these changes."""
    evidence = scene(*changes, working_flows=working)
    return matters(place_at(evidence, *NODE_0), difference, evidence)


def mtu(device: str, found: int, wanted: int = 1500) -> Fields:
    return mismatch("device", device, aspect="mtu", found=str(found), wanted=str(wanted))


def test_a_route_must_work_for_the_node_and_for_its_pods() -> None:
    assert not is_finding(REROUTED, BOTH)
    for working in (), (OF_POD,), (OF_NODE,):
        assert is_finding(REROUTED, working)


def test_flows_to_another_prefix_prove_nothing() -> None:
    assert is_finding(REROUTED | {"subject": "10.244.2.0/24"}, BOTH)


def test_flows_that_take_a_more_specific_route_prove_nothing() -> None:
    assert is_finding(REROUTED, BOTH, (NODE_0, {"routes": [route(f"{WEB_IP}/32")]}))


def test_a_route_is_not_cleared_while_a_session_is_down() -> None:
    assert is_finding(REROUTED, BOTH, ("node-0", {"sessions": [session("node-2", up=False)]}))


@pytest.mark.parametrize(
    "difference",
    [
        REROUTED | {"reason": "no link"},
        REROUTED | {"affects": "node-addresses"},
        FLUSHED | {"subject": "nat POSTROUTING"},
        FLUSHED | {"daemon": "felix"},
        mismatch("device", "cni0", aspect="missing"),
    ],
)
def test_no_flow_clears_what_a_later_connection_may_need(difference: Fields) -> None:
    assert is_finding(difference, BOTH)


def test_lost_firewall_exceptions_need_a_full_size_connection_between_pods() -> None:
    assert not is_finding(FLUSHED, (OF_POD,))
    assert is_finding(FLUSHED, (OF_NODE, OF_POD._replace(full_size=False)))


def test_lost_firewall_exceptions_matter_behind_a_default_deny() -> None:
    assert is_finding(FLUSHED, BOTH, deviating(NODE_0, mismatch("default-deny", "filter FORWARD")))


def test_a_larger_mtu_is_harmless() -> None:
    assert not is_finding(mtu("eth0", 9000), ())


def test_a_smaller_tunnel_needs_a_full_size_connection() -> None:
    smaller = (NODE_0, "flannel.1", {"mtu": 1400})
    assert not is_finding(mtu("flannel.1", 1400), (OF_POD,), smaller, NO_DROPS)
    assert is_finding(mtu("flannel.1", 1400), (), smaller, NO_DROPS)


def test_a_smaller_nic_is_harmless_only_if_all_nodes_have_it() -> None:
    everywhere = [(place, "eth0", {"mtu": 1400}) for place in (NODE_0, NODE_1, NODE_2)]
    assert not is_finding(mtu("eth0", 1400), (OF_POD,), *everywhere, NO_DROPS)
    assert is_finding(mtu("eth0", 1400), (), *everywhere, NO_DROPS)
    assert is_finding(mtu("eth0", 1400), (OF_POD,), *everywhere[:2], NO_DROPS)


@pytest.mark.parametrize(
    ("source", "age_s", "is_stalled"),
    [("172.18.0.2", 5, True), ("172.18.0.2", 60, False), (WEB_IP, 5, False)],
)
def test_a_smaller_nic_matters_while_it_drops_the_segments_of_a_server(
    source: str, age_s: int, is_stalled: bool
) -> None:
    everywhere = [(place, "eth0", {"mtu": 1400}) for place in (NODE_0, NODE_1, NODE_2)]
    packet = {"source": source, "destination": NODE_0_IP, "protocol": "tcp", "is_reply": False}
    dropped = packet | {"reason": "too_big", "arrived_at": "eth0", "first": 100, "last": 103}
    history = ("node-0", {"history": node_history(103 + age_s, drops=[dropped])})
    assert is_finding(mtu("eth0", 1400), (OF_POD,), *everywhere, history) is is_stalled


def test_the_witnesses_are_the_flows_that_clear_a_difference() -> None:
    unrelated = Flow("node-1", WEB_IP, CLIENT_IP, 80, "tcp")
    different = ("node-0", {"mismatches": [REROUTED]})
    chosen = witnesses([OF_POD, unrelated], scene(different))
    assert set(chosen) == {OF_POD, OF_NODE._replace(port=0, protocol="icmp")}
    assert not is_finding(REROUTED, tuple(chosen), different)
    assert witnesses([OF_POD, unrelated], scene()) == []
