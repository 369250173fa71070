"""A Node's ``spec.podCIDRs`` under the real control plane, which accepts them only once."""

from __future__ import annotations

from podwire.agents.controllers.podcidr.core import plan_pod_cidrs
from podwire.agents.controllers.shared.core.actions import Emit, Plan
from podwire.emulator.kube.apimachinery.node_annotations import POD_CIDRS
from tests.support.cluster.controller_values import Object, obj, writes

BOTH = ["10.2.1.0/24", "fd00:2:0:1::/64"]


def node(reported: list[str], stored: list[str]) -> Object:
    made = obj("n1", namespace="", spec={"podCIDRs": stored} if stored else {})
    made["metadata"]["annotations"] = {POD_CIDRS: ",".join(reported)} if reported else {}
    return made


def test_the_first_subnets_are_copied() -> None:
    [patch] = writes(plan_pod_cidrs(node(BOTH, [])))
    assert patch.body == {"spec": {"podCIDR": BOTH[0], "podCIDRs": BOTH}}


def test_nothing_is_written_without_a_node_a_subnet_or_a_change() -> None:
    for subject in (None, node([], []), node([], BOTH), node(BOTH, BOTH)):
        assert plan_pod_cidrs(subject) == Plan()


def test_a_later_move_is_reported_with_both_subnets() -> None:
    [event] = plan_pod_cidrs(node(["10.2.9.0/24"], ["10.2.1.0/24"])).actions
    assert isinstance(event, Emit)
    assert event.type == "Warning"
    assert "moved this node to 10.2.9.0/24" in event.message
    assert "still has 10.2.1.0/24" in event.message
