"""Clients, zones and the topology's events with processes and the gossip network."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

OPTIONS = ("--network=gossip", "--nodes=3", "--clients=1", "--zones=2:40ms", "--rbac")
TOPOLOGY = "/podwire/topology?timeoutSeconds=1"
MAP = "/podwire/map?timeoutSeconds=1"


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[Podwire]:
    cluster = Podwire(home, f"zones{os.getpid()}")
    cluster.podwire("up", *OPTIONS, "--detach", "--with-parent")
    cluster.env["KUBECONFIG"] = cluster.podwire("kubeconfig").out.strip()
    yield cluster
    cluster.podwire("down")


def round_trip_ms(cluster: Podwire, source: str, target: str) -> float:
    found = cluster.node(source, "ping", "-c", "3", "-i", "0.2", "-W", "30", target).out
    return float(re.findall(r"= ([\d.]+)/", found)[0])


def zones(cluster: Podwire) -> dict[str, str]:
    nodes = cluster.get("nodes")["items"]
    found = (node["metadata"] for node in nodes)
    return {meta["name"]: meta["labels"]["topology.kubernetes.io/zone"] for meta in found}


def test_the_status_describes_what_the_machines_have(cluster: Podwire) -> None:
    status = cluster.status()
    assert [client["name"] for client in status["clients"]] == ["client-0"]
    assert status["links"] == [{"kind": "zones", "ends": ["zone-0", "zone-1"], "delay_s": 0.04}]
    assert zones(cluster) == {node["name"]: node["zone"] for node in status["nodes"]}
    machines = {machine["name"]: machine for machine in status["topology"]["machines"]}
    for name in ("node-1", "client-0"):
        (nic,) = machines[name]["interfaces"]
        shown = cluster.node(name, "ip", "address", "show", nic["name"]).out
        assert all(text in shown for text in (nic["mac"], f"mtu {nic['mtu']}", *nic["addresses"]))
    assert "latency between zone-0, zone-1: 40 ms each way" in cluster.podwire("status").out
    assert "is a client" in cluster.podwire("nodes", "remove", "client-0", check=False).err


@pytest.mark.skipif(not shutil.which("kubectl"), reason="kubectl is not installed")
def test_the_stream_needs_permission_to_watch_nodes_and_pods(cluster: Podwire) -> None:
    def read(path: str = TOPOLOGY) -> Any:
        return cluster.kubectl("--as=bob", "get", "--raw", path, check=False)

    for resource in ("nodes", "pods"):
        assert f'cannot watch resource "{resource}"' in read().err
        assert f'cannot watch resource "{resource}"' in read(MAP).err
        role = ("create", "clusterrole", resource, "--verb=watch", f"--resource={resource}")
        binding = ("create", "clusterrolebinding", resource, f"--clusterrole={resource}")
        cluster.kubectl(*role)
        cluster.kubectl(*binding, "--user=bob")
    assert json.loads(read().out) == {"type": "Snapshot", "topology": cluster.status()["topology"]}
    # Packets reveal more than the map does.
    packets = f"{MAP}&packets=node-0"
    assert "requires permission to get all resources" in read(packets).err
    assert cluster.kubectl("get", "--raw", packets).out.startswith('{"header":')


def test_changes_are_published_and_survive_a_restart(cluster: Podwire, tmp_path: Path) -> None:
    lines = tmp_path / "events"
    command = [
        sys.executable,
        "-m",
        "podwire",
        "status",
        "--name",
        cluster.name,
        "-w",
        "-o",
        "json",
    ]
    with lines.open("w") as out, subprocess.Popen(command, env=cluster.env, stdout=out) as watch:
        try:
            wait_for("the snapshot", lines.read_text)
            cluster.podwire("poweroff", "client-0")
            cluster.podwire("heal")
            cluster.podwire("nodes", "add")
            cluster.node("client-0", "ping", "-c", "1", "-W", "30", "node-3")
            assert round_trip_ms(cluster, "node-0", "node-3") >= 80
            cluster.podwire("nodes", "remove", "node-1")
            wait_for("the removal", lambda: "MachineRemoved" in lines.read_text())
            cluster.podwire("stop")
            assert watch.wait(60) == 0
        finally:
            watch.kill()
    seen = [json.loads(line) for line in lines.read_text().splitlines()]
    assert [(each["type"], each.get("state")) for each in seen] == [
        ("Snapshot", None),
        ("FaultAdded", None),
        ("StateChanged", "powered-off"),
        ("FaultRemoved", None),
        ("StateChanged", "starting"),
        ("StateChanged", "running"),
        ("MachineAdded", None),
        ("StateChanged", "running"),
        ("StateChanged", "stopping"),
        ("MachineRemoved", None),
    ]
    cluster.podwire("start", "--with-parent")
    assert zones(cluster) == {"node-0": "zone-0", "node-2": "zone-0", "node-3": "zone-1"}
    assert round_trip_ms(cluster, "node-3", "node-2") >= 80
    cluster.node("client-0", "ping", "-c", "1", "-W", "30", "node-3")


def test_a_synchronous_cluster_has_the_same_topology_and_events() -> None:
    settings: dict[str, Any] = {"clients": 1, "zones": {"count": 2, "delay": "1ms"}}
    with podwire.SyncCluster(nodes=2, dns=False, **settings) as cluster:
        topology, stream = cluster.topology(), cluster.events()
        assert topology.delay_s(*cluster.nodes) == 0.001
        assert next(stream) == podwire.Snapshot(topology)
        with cluster.cut(*cluster.clients, "node-0", may_miss=True):
            assert str(next(stream)) == "fault added: client-0 ↔ node-0 is cut"
