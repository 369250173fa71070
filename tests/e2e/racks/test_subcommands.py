"""The subcommands on a cluster with racks."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Iterator[Podwire]:
    podwire = Podwire(tmp_path_factory.mktemp("racks"), f"subcommands-{worker_id}")
    up = podwire.podwire("up", "--detach", "--network=calico", "--racks=2", "--nodes=2")
    try:
        assert "is up: 2 nodes in 2 racks and 4 routers in " in up.out
        assert " tor-0 -- birdc show protocols" in up.out
        yield podwire
    finally:
        directory = Path(podwire.status()["directory"])
        podwire.podwire("down")
    assert not directory.exists()


def until_reached(cluster: Podwire, source: str, target: str) -> None:
    def is_reached() -> bool:
        return "1 received" in cluster.node(source, "ping", "-c1", "-W1", target, check=False).out

    wait_for(f"{source} reaches {target}", is_reached)


def test_the_status_lists_routers_apart_from_nodes(cluster: Podwire) -> None:
    status = cluster.status()
    assert [(each["name"], each["rack"]) for each in status["nodes"]] == [
        ("node-0", "rack-0"),
        ("node-1", "rack-1"),
    ]
    tor = status["routers"][0]
    assert (tor["name"], tor["as"], tor["ready"]) == ("tor-0", 65000, True)
    assert tor["addresses"] == ["172.20.0.1/24", "172.23.0.1/31", "172.23.1.1/31"]
    assert Path(tor["bird_ctl"]).is_socket()
    (uplink,) = [each for each in status["links"] if each["ends"] == ["tor-0", "spine-1"]]
    assert (uplink["interfaces"], uplink["cidr"]) == (["eth2", "eth0"], "172.23.1.0/31")
    text = cluster.podwire("status").out
    assert "router tor-0: AS 65000, 3 of 3 BGP sessions established" in text
    assert "BGP sessions: 6 of 6 established" in text


def test_errors_name_routers_and_racks(cluster: Podwire) -> None:
    for argv, message in (
        (("exec", "rack-0", "--", "true"), "rack-0 is a rack: name one of its machines"),
        (("exec", "tor0", "--", "true"), "did you mean tor-0?"),
        (("nodes", "remove", "tor-0"), "tor-0 is a router, not a node"),
        (("nodes", "add", "--rack", "rack-7"), "rack-7"),
    ):
        assert message in cluster.podwire(*argv, check=False).err


def test_a_cut_of_routers_without_a_link_warns(cluster: Podwire) -> None:
    assert "share no link" in cluster.podwire("cut", "tor-0", "tor-1").err
    assert not cluster.podwire("impair", "--delay=1ms", "tor-0", "spine-0").err
    cluster.podwire("heal")


def test_an_empty_list_of_metallbs_peers_names_calicos(cluster: Podwire) -> None:
    get = [sys.executable, "-m", "podwire", "kubectl", "--name", cluster.name, "get"]
    assert "bgppeers.crd.projectcalico.org" in cluster.run([*get, "bgppeers.metallb.io"]).err
    listed = cluster.run([*get, "bgppeers"])
    assert "tor-0" in listed.out
    assert not listed.err


def test_a_rack_loses_power_and_is_healed_by_its_name(cluster: Podwire) -> None:
    cluster.podwire("poweroff", "rack-1")
    assert "tor-1 is powered off" in cluster.node("tor-1", "true", check=False).err
    assert cluster.podwire("heal", "rack-1").out == "healed: node-1\nhealed: tor-1\n"
    until_reached(cluster, "node-0", "node-1")


def test_an_added_node_and_the_laptop_are_connected_also_after_a_restart(cluster: Podwire) -> None:
    cluster.podwire("nodes", "add", "--rack", "rack-0", "late")
    until_reached(cluster, "node-0", "late")
    cluster.podwire("nodes", "remove", "late")
    cluster.podwire("nodes", "add", "--rack", "rack-1", "late")
    for is_restarted in (False, True):
        until_reached(cluster, "laptop", "late")
        until_reached(cluster, "node-0", "late")
        wait_for(
            "the router has a session with the new node",
            lambda: "tor-1: AS 65001, 4 of 4 " in cluster.podwire("status", "tor-1").out,
        )
        shown = cluster.node("laptop", "kubectl", "get", "nodes", "-o", "wide", "-L", "rack").out
        assert re.search(r"late +Ready .* 172\.20\.1\.12 .* rack-1\n", shown)
        if not is_restarted:
            cluster.podwire("stop")
            cluster.podwire("start")
