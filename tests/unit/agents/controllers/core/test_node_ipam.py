"""The allocation of ``spec.podCIDRs`` in a cluster whose network the user installs."""

from __future__ import annotations

from podwire.agents.controllers.nodeipam.core import Allocator
from podwire.agents.controllers.shared.core.actions import Emit, Plan
from podwire.emulator.kube.apimachinery.node_annotations import POD_SUBNETS
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.spec.node_ranges import NodeRange
from tests.support.cluster.controller_values import Object, writes

FOUR = NodeRange(Prefix.parse("10.244.0.0/22"), 24)
TWO6 = NodeRange(Prefix.parse_any("fd00::/63"), 64)


def subnet(number: int) -> str:
    return f"10.244.{number}.0/24"


def node(name: str, *cidrs: str, uses: str = "", ip: str = "") -> Object:
    return {
        "metadata": {"name": name, "uid": name, "annotations": {POD_SUBNETS: uses}},
        "spec": {"podCIDRs": [*cidrs]} if cidrs else {},
        "status": {"addresses": [{"type": "InternalIP", "address": ip}]},
    }


def given(allocator: Allocator, *nodes: Object) -> dict[str, str]:
    patches = writes(allocator.plan(nodes))
    return {each.name: ",".join(each.body["spec"]["podCIDRs"]) for each in patches}


def test_nodes_get_consecutive_subnets_with_the_primary_family_first() -> None:
    assert given(Allocator([TWO6, FOUR]), node("n10"), node("n2")) == {
        "n2": f"fd00::/64,{subnet(0)}",
        "n10": f"fd00:0:0:1::/64,{subnet(1)}",
    }


def test_subnets_that_overlap_those_of_other_nodes_are_skipped() -> None:
    others = node("a", "10.244.0.0/23"), node("b", "10.244.2.64/26"), node("c", "10.9.0.0/24")
    assert given(Allocator([FOUR]), *others, node("d")) == {"d": subnet(3)}


def test_an_allocation_holds_until_the_node_shows_it() -> None:
    allocator = Allocator([FOUR])
    assert given(allocator, node("b")) == {"b": subnet(0)}
    assert given(allocator, node("a", uses=subnet(0)), node("b")) == {
        "a": subnet(1),
        "b": subnet(0),
    }


def test_a_released_subnet_is_reused_only_after_the_end_of_the_range() -> None:
    allocator = Allocator([FOUR])
    found = [given(allocator, node(name))[name] for name in "abcde"]
    assert found == [*map(subnet, (0, 1, 2, 3, 0))]


def test_exhaustion_of_one_family_is_reported_once_and_ends_with_a_deletion() -> None:
    allocator = Allocator([FOUR, TWO6])
    a, b = node("a", subnet(0), "fd00::/64"), node("b", subnet(1), "fd00:0:0:1::/64")
    [event] = allocator.plan([a, b, node("c")]).actions
    assert isinstance(event, Emit)
    assert event.message == "Node c status is now: CIDRNotAvailable"
    assert allocator.plan([a, b, node("c")]) == Plan()
    assert given(allocator, b, node("c"))["c"].endswith(",fd00::/64")


def test_a_node_keeps_the_subnet_of_its_pods_but_not_a_calico_block() -> None:
    nodes = node("a", uses="10.244.3.64/26"), node("b", uses=subnet(0))
    assert given(Allocator([FOUR]), *nodes) == {"a": subnet(1), "b": subnet(0)}


def test_a_reservation_is_kept_for_its_node() -> None:
    reserved = ((parse_ip("172.17.4.9"), Prefix.parse(subnet(0))),)
    allocator = Allocator([FOUR._replace(reserved=reserved)])
    assert given(allocator, node("a")) == {"a": subnet(1)}
    assert given(allocator, node("b", ip="172.17.4.9")) == {"b": subnet(0)}
