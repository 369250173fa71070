"""The verdict on a fault follows from its record."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.cluster.faults.counts import Ledger, Reading
from podwire.cluster.faults.misses import Effects, describe_miss
from podwire.emulator.net.faults import (
    POD,
    Impairment,
    LinkFault,
    ProcessFault,
    Target,
    to_json,
)
from podwire.emulator.net.topology import Topology

STATUS: Any = {
    "nodes": [],
    "routers": [],
    "controlplane": {},
    "etcd": {},
    "network": "flannel",
    "topology": Topology(()).to_json(),
}
SIDES = [(Target(POD, name, "default"),) for name in ("shop", "bank")]


def verdict(impairment: Impairment, *, is_complete: bool = True, **counted: Any) -> str:
    """Return the message about a fault between two pods that has matched ten active packets."""
    fault = LinkFault(*SIDES, impairment)
    tally = {
        "fault": to_json(fault),
        "since": 0,
        "packets": 10,
        "cluster_packets": 0,
        "stranded": {},
        "remote": {},
        "lookups": {},
        "stranded_lookups": {},
        "largest_sent": 0,
        "has_activity": True,
        "active_remote": [],
        "largest": 500,
        "cluster_largest": 0,
        "flows": [],
        "has_all_flows": True,
        **counted,
    }
    report: Any = {"tallies": [tally], "addresses": {}, "exec_probes": ["probe"]}
    ledger = Ledger()
    ledger.add(Reading({"node-0": report}, (), is_complete))
    return describe_miss(Effects("impair", str(fault), [fault], scope=fault, ledger=ledger), STATUS)


@pytest.mark.parametrize(
    ("hit", "miss", "reason"),
    [
        (Impairment(loss=1), Impairment(loss=0.9), "expected to affect only 0.09"),
        (Impairment(loss=0.6, corrupt=0.6), Impairment(corrupt=0.6), "only 0.06"),
        (Impairment(mtu=499), Impairment(mtu=500), "the longest had only 500 bytes"),
        (Impairment(delay_s=1, reorder=50), Impairment(delay_s=1, reorder=100), "only 0 of"),
    ],
)
def test_the_limits_of_the_settings(hit: Impairment, miss: Impairment, reason: str) -> None:
    assert verdict(hit) == ""
    assert reason in verdict(miss)


def test_only_a_complete_record_proves_a_miss() -> None:
    cut = Impairment(loss=100)
    assert "idle connections" in verdict(cut, has_activity=False)
    assert verdict(cut, has_activity=False, is_complete=False) == ""
    assert verdict(cut, has_activity=False, has_all_flows=False) == ""


def test_the_activity_of_another_nodes_exec_probe_is_no_effect() -> None:
    cut = Impairment(loss=100)
    assert verdict(cut, has_activity=False, active_remote=["request"]) == ""
    assert verdict(cut, has_activity=False, active_remote=["probe"])


def test_counted_effects_and_the_control_plane() -> None:
    assert "no established connection" in describe_miss(Effects("reset", "reset"), STATUS)
    assert describe_miss(Effects("reset", "reset", count=1), STATUS) == ""
    for fault in (ProcessFault("hang", "etcd"), ProcessFault("hang", "node-0", "kubelet")):
        assert describe_miss(Effects("hang", str(fault), [fault]), STATUS) == ""
