"""The neighbors of a machine in a routed cluster, and the faults of each hop."""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.agents.node.fabric.core.hops import Hop, HopFaults
from podwire.agents.node.fabric.core.neighbors import lane_count, machine_at, neighbors
from podwire.cli.main import main
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.cluster.spec.plan import make_plan
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.faults import Impairment, LinkFault, machines

if TYPE_CHECKING:
    from podwire.emulator.net.topology import Topology

DUAL = "{network: calico, racks: [{routers: 2}], nodes: 2}"


def topology_of(text: str) -> Topology:
    return default_topology(load_spec(text))


def test_a_later_node_of_a_rack_with_two_routers_has_two_interfaces() -> None:
    topology = topology_of(DUAL)
    later = machine_at(topology, parse_ip("172.20.0.50"))
    assert later is not None

    def seen_by(name: str) -> list[tuple[str, str, int]]:
        found = neighbors(topology.by_name[name], later)
        return [(each.nic, format_ip(each.ip), each.lane) for each in found]

    assert seen_by("node-0") == [("eth0", "172.20.0.50", 0), ("eth1", "172.21.0.50", 1)]
    assert seen_by("tor-0b") == [("eth0", "172.21.0.50", 0)]
    assert seen_by("spine-0") == []
    assert [lane_count(topology, topology.by_name[n]) for n in ("node-0", "spine-0")] == [2, 1]


@pytest.mark.parametrize("far", [(), ("node-1",)])
@pytest.mark.parametrize(
    ("source", "destination"), [("client-0", "node-1"), ("client-0", ""), ("", "node-1")]
)
@pytest.mark.parametrize("near", ["client-0", "node-1"])
def test_a_packet_is_delayed_once_even_if_one_address_is_a_services(
    near: str, far: tuple[str, ...], source: str, destination: str
) -> None:
    sides = machines("client-0" if far else near), machines(*far)
    fault = LinkFault(*sides, Impairment(delay_s=1))
    hops = HopFaults(topology_of("{racks: 2, nodes: 2, clients: 1}"), [fault])
    path = ["client-0", "border", "spine-0", "tor-1", "node-1"]
    suffered = [
        each
        for pair in itertools.pairwise(path)
        for each in (*hops.on_link(*pair), *hops.on_path(Hop(*pair, source, destination)))
    ]
    assert len(suffered) == 1


def test_parallel_links_need_separate_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PODWIRE_UNDERLAY", "shared")
    make_plan(load_spec("racks: 2"), Path("/tmp/podwire"), 77)
    twice = "{nodes: 2, links: [[node-0, node-1], [node-0, node-1]]}"
    with pytest.raises(UsageError, match="node-0 and node-1 share several links"):
        make_plan(load_spec(twice), Path("/tmp/podwire"), 77)


def test_a_separate_node_rejects_racks(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("racks: 2")
    assert main(["node", str(file)]) == 2
    assert "not emulated for separately started nodes" in capsys.readouterr().err
