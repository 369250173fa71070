"""The annotation that has moved a Service to another address pool, and the way back."""

from __future__ import annotations

from typing import Any

from podwire.agents.controllers.announcer.moves import way_back
from podwire.emulator.kube.changes.corrections import commands_of
from podwire.emulator.kube.changes.records import key_of
from tests.support.builders import load_balancer

Object = dict[str, Any]

POOL = "metallb.io/address-pool"
FROM_LAN = {"metallb.io/ip-allocated-from-pool": "lan"}
ADVERTISEMENT = {
    "apiVersion": "metallb.io/v1beta1",
    "kind": "L2Advertisement",
    "metadata": {"name": "dmz", "namespace": "metallb-system"},
}


def change(before: Object | None, after: Object | None) -> Any:
    return {"time": 0.0, "actor": "", "is_partial": False, "before": before, "after": after}


def test_the_way_back_requests_the_earlier_pool() -> None:
    moved = load_balancer(annotations={POOL: "dmz"})
    back = way_back(moved, [change(load_balancer(annotations=FROM_LAN), moved)], (), {"lan", "wan"})
    assert back.predicate == f"got the annotation {POOL}=dmz"
    assert f"{POOL}=lan" in commands_of(back, "a")[0]

    pinned = load_balancer(annotations={"metallb.io/loadBalancerIPs": "192.0.2.1"})
    back = way_back(pinned, [change(load_balancer(), pinned)], (), {"lan"})
    assert back.result == load_balancer(annotations={POOL: "lan"})


def test_there_is_no_way_back_to_an_unknown_or_silent_pool() -> None:
    moved = load_balancer(annotations={POOL: "dmz"})
    assert way_back(moved, [change(None, moved)], (), {"lan"}) is None
    assert way_back(moved, [change(load_balancer(), moved)], (), {"lan", "wan"}) is None
    assert (
        way_back(moved, [change(load_balancer(annotations=FROM_LAN), moved)], (), {"wan"}) is None
    )


def test_a_move_that_worked_is_not_blamed_for_a_later_change() -> None:
    moved = load_balancer(annotations={POOL: "dmz"})
    changes = [change(load_balancer(annotations=FROM_LAN), moved), change(ADVERTISEMENT, None)]
    suspects = {key_of(ADVERTISEMENT)}
    assert way_back(moved, changes, suspects, {"lan"}) is None
    assert way_back(moved, changes[::-1], suspects, {"lan"}) is not None
