"""The host addresses and ports of a cluster, where the usual ones are taken or missing."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from podwire.cluster.spec import plan as plans
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.free_ports import choose_ports
from podwire.cluster.spec.plan import ClusterPlan, MovedPorts, make_plan, shared_ports
from podwire.emulator.base.errors import UsageError

RANGE = 77


def planned(text: str, *taken: int, in_use: MovedPorts | None = None) -> ClusterPlan:
    place = load_spec(text), Path("cluster"), RANGE
    moved = choose_ports(make_plan(*place), in_use, lambda protocol, host, port: port in taken)
    return make_plan(*place, moved_ports=moved)


def test_only_taken_ports_move_and_no_two_get_the_same_substitute() -> None:
    plan = planned("nodes: 2", 6443, 8472, 8473, 28472)
    assert (plan.etcd_port, plan.api_port, plan.emulated_api_port) == (2379, 26443, 6443)
    for node in (*plan.nodes, plans.plan_added_node(plan, plan.nodes[0].spec)):
        assert (node.vxlan_port, node.carrier_port, node.kubelet_port) == (28473, 28474, 10250)


@pytest.mark.parametrize(
    ("text", "taken", "port"),
    [
        ("network: calico", 1790, 21790),
        ("network: calico", 1791, 1790),
        ("{network: calico, ipFamily: dual}", 1791, 21790),
        ("network: {type: calico, bgpPort: 1790}", 1790, 1790),
    ],
)
def test_the_bgp_port_moves_unless_the_user_named_it(text: str, taken: int, port: int) -> None:
    assert planned(text, taken).spec.network.ports.bgp == port


def test_running_nodes_keep_their_ports() -> None:
    plan = planned("nodes: 1", 6443, 10250, in_use=((8472, 28472),))
    assert plan.moved_ports == ((6443, 26443), (8472, 28472))


def test_on_a_shared_host_substitutes_are_in_the_clusters_range(monkeypatch) -> None:
    monkeypatch.setattr(plans, "is_local", lambda host: False)
    ports = shared_ports(RANGE)
    assert planned("nodes: 2", ports[1]).server == f"https://127.0.0.1:{ports[-1]}"
    with pytest.raises(UsageError, match="no free one to replace it"):
        planned("nodes: 2", *ports)


def test_a_cluster_that_needs_addresses_gets_the_command_that_adds_them(monkeypatch) -> None:
    aliases: list[str] = []
    monkeypatch.setattr(plans, "is_local", aliases.__contains__)
    monkeypatch.setattr(plans, "sys", SimpleNamespace(platform="darwin"))
    text = "{nodes: 2, network: {type: calico, bgpPort: 1179}}"
    with pytest.raises(UsageError, match="sudo ifconfig lo0 alias") as rejected:
        planned(text)
    aliases += str(rejected.value).partition("for ip in ")[2].partition(";")[0].split()
    plan = planned(text)
    assert {plan.etcd_host, plan.api_host, *(node.host for node in plan.nodes)} <= {*aliases}
    with pytest.raises(UsageError, match=r"lacks the loopback address 127\.77\.1\.3; add"):
        planned("nodes: 3")
