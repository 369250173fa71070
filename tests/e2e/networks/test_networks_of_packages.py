"""Pod networks from other packages, with real processes and pods."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import sys
import time
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.other_packages import metadata_of, write_metadata
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

EXAMPLE = ROOT / "examples" / "own-network"
ALL = "node-0\nnode-1\nnode-2\n"


def podwire_with(home: Path, name: str, *path: Path) -> Podwire:
    """Return a command line whose new processes find the packages in ``path``."""
    podwire = Podwire(home, f"{name}{os.getpid()}")
    before = podwire.env.get("PYTHONPATH", "")
    podwire.env["PYTHONPATH"] = ":".join([*filter(None, [before]), *map(str, (ROOT, *path))])
    return podwire


@contextlib.contextmanager
def cluster_of(home: Path, network: str, *path: Path) -> Iterator[Podwire]:
    """Three nodes of a network that is found along ``path``."""
    podwire = Podwire(home, f"{network[0]}{os.getpid()}")
    podwire.import_path = [*map(str, (ROOT, *path))]
    podwire.podwire("up", "--network", network, "--nodes", "3", "--detach")
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        yield podwire
    finally:
        podwire.podwire("down")


def pods_by_node(podwire: Podwire) -> dict[str, tuple[str, str]]:
    """Name and address of a pod on each node."""
    podwire.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
    podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    return {
        pod["spec"]["nodeName"]: (pod["metadata"]["name"], pod["status"]["podIP"])
        for pod in podwire.get("pods")["items"]
    }


def test_pods_of_the_example_network_ping_each_other_and_a_trace_explains_the_path(
    home: Path, tmp_path: Path
) -> None:
    with cluster_of(home, "static", EXAMPLE, metadata_of(EXAMPLE, tmp_path)) as podwire:
        pods = pods_by_node(podwire)
        assert len(pods) == 3
        here, _ = pods["node-0"]
        for name, ip in pods.values():
            assert " 0% packet loss" in podwire.kubectl("exec", here, "--", "ping", "-c1", ip).out
            assert podwire.podwire("trace", here, name).code == 0
        out = podwire.podwire("trace", "node-0", pods["node-2"][1]).out
        assert "10.244.2.0/24 via 172.17.4.203 dev eth0  # pods of node-2" in out
        conditions = podwire.get("node", "node-0")["status"]["conditions"]
        assert "StaticRoutesAreUp" in [condition["reason"] for condition in conditions]

        # The example reads the nodes only when it starts.
        podwire.podwire("nodes", "add")
        ping = ("ping", "-c1", "-W1", pods["node-2"][1])
        wait_for("a route", lambda: "10.244.3.0/24" in podwire.node("node-2", "ip", "route").out)
        wait_for("a reply", lambda: podwire.node("node-3", *ping, check=False).code == 0)
        assert not any(node["restarts"] for node in podwire.status()["nodes"])


@pytest.mark.thorough(
    repeats="tests/e2e/apiserver/test_proxy.py"
    "::test_the_demo_passes_behind_a_proxy_and_without_kubectl"
)
def test_the_demo_runs_on_the_example_network(home: Path, tmp_path: Path) -> None:
    podwire = podwire_with(home, "d", EXAMPLE, metadata_of(EXAMPLE, tmp_path))
    demo = [sys.executable, "-m", "podwire", "demo", "--network", "static", "--name", podwire.name]
    out = podwire.run(demo, timeout_s=110).out
    assert "through a static route" in out
    assert "✓ 12 steps passed" in out


def test_nodes_that_find_each_other_need_no_etcd(home: Path, tmp_path: Path) -> None:
    brought = {"podwire.networks": {"beacon": "tests.support.networks.beacon_network:Beacon"}}
    with cluster_of(home, "beacon", write_metadata(tmp_path, "beacons", brought)) as podwire:
        wait_for("all know all", lambda: podwire.node("node-1", "beacon").out == ALL)
        pods = pods_by_node(podwire)
        status = podwire.status()
        ping = ("exec", pods["node-1"][0], "--", "ping", "-c1", pods["node-2"][1])
        with stopped(status["etcd"]["pid"]):
            assert " 0% packet loss" in podwire.kubectl(*ping).out
            # A node that starts during the outage learns all addresses from its peers.
            os.kill(status["nodes"][0]["pid"], signal.SIGKILL)
            wait_for(
                "node-0 is back and has its routes",
                lambda: (
                    "10.244.2.0/24 via" in podwire.node("node-0", "ip", "route", check=False).out
                ),
                within_s=60,
            )
        assert answer_of(status["nodes"][1]["underlay"]) == ALL.split()
        assert status["nodes"][1]["network_status"] == {"knows": ALL.split()}
        assert status["nodes"][1]["faults"] == []

        # Messages between nodes pass through the firewall like all other traffic.
        rule = ("INPUT", "-p", "udp", "-s", status["nodes"][2]["ip"], "-j", "DROP")
        podwire.node("node-1", "iptables", "-A", *rule)
        fault = "node-1: nothing heard from node-2"
        wait_for("a fault is told", lambda: fault in podwire.podwire("status").out.splitlines())
        podwire.node("node-1", "iptables", "-D", *rule)
        wait_for("it is gone", lambda: fault not in podwire.podwire("status").out)


@contextlib.contextmanager
def stopped(pid: int) -> Iterator[None]:
    """Suspend a process for the duration of the block."""
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def answer_of(host: str) -> list[str]:
    """Query a node's known peers from this host, at its real address."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(1.0)
        deadline = time.monotonic() + 60
        while True:
            sock.sendto(b"who?", (host, 7000))
            try:
                return sock.recv(1000).decode().split()
            except TimeoutError:
                assert time.monotonic() < deadline, "no answer at the node's real address"
