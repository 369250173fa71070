"""The gossip network with real processes: pods, nodes that fail and return, and no etcd."""

from __future__ import annotations

import contextlib
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.harness import RESPONSE_TIMEOUT_S, Podwire, wait_for
from tests.support.networks.serf_agent import serf_agent

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.fixture
def podwire(home: Path) -> Iterator[Podwire]:
    """A cluster of three nodes."""
    podwire = Podwire(home, f"gossip{os.getpid()}", builtin_kubectl=True)
    podwire.podwire("up", "--network", "gossip", "--nodes", "3", "--detach")
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        yield podwire
    finally:
        podwire.podwire("down")


@contextlib.contextmanager
def stopped(pid: int) -> Iterator[None]:
    """Stop a process for a while."""
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def test_nodes_keep_their_routes_without_etcd_and_report_failed_members(podwire: Podwire) -> None:
    before_ready = podwire.podwire("logs", "node-0").out.partition("ready: node node-0")[0]
    assert set(re.findall(r"member alive: (\S+)", before_ready)) == {"node-1", "node-2"}

    podwire.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
    podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    pods = {pod["spec"]["nodeName"]: pod for pod in podwire.get("pods")["items"]}
    name = pods["node-1"]["metadata"]["name"]
    for pod in pods.values():
        ping = ("exec", name, "--", "ping", "-c1", pod["status"]["podIP"])
        assert " 0% packet loss" in podwire.kubectl(*ping).out

    def routes_of(node: str) -> str:
        return podwire.node(node, "ip", "route", check=False).out

    status = podwire.status()
    with stopped(status["etcd"]["pid"]):
        os.kill(status["nodes"][0]["pid"], signal.SIGKILL)
        wait_for(
            "node-0 has started again and has its routes",
            lambda: routes_of("node-0").count(" dev tunl0 proto gossip") == 2,
            within_s=60,
        )
    fault = "node-1: failed: node-2"
    with stopped(status["nodes"][2]["pid"]):
        wait_for(
            "node-2 has failed",
            lambda: fault in podwire.podwire("status", "node-1", check=False).out,
            within_s=60,
        )
        assert "10.244.2.0/24" not in routes_of("node-1")
    wait_for("node-2 is back", lambda: "10.244.2.0/24" in routes_of("node-1"))
    wait_for("nothing is wrong", lambda: fault not in podwire.podwire("status").out)

    # A member whose name sorts before node-1 claims node-1's subnet.
    host, old = outside(status, 8), pods["node-1"]["status"]["podIP"]
    tags = ("addr=172.17.4.250", "podcidr=10.244.1.0/24", "ports=8472,8473")
    claims = [f"-tag={tag}" for tag in tags]
    with serf_agent(host, "a", f"-join={status['nodes'][0]['underlay']}:7946", *claims):
        wait_for("the pod has moved", lambda: address_of(podwire, name) not in ("", old))
    new = address_of(podwire, name)
    assert new.startswith("10.244.4.")
    assert podwire.get("pod", name)["status"]["containerStatuses"][0]["restartCount"] == 1
    moved = "node-1: a also claimed 10.244.1.0/24 and keeps it; this node now has 10.244.4.0/24"
    assert f"{moved}; pods that got new addresses: 1" in podwire.podwire("status").out
    other = pods["node-0"]["metadata"]["name"]
    ping = ("exec", other, "--", "ping", "-c1", new)
    wait_for("it is reached", lambda: " 0% packet loss" in podwire.kubectl(*ping, check=False).out)


def test_a_node_that_is_cut_off_from_etcd_alone_stays_reachable(podwire: Podwire) -> None:
    """The partition outlasts the TTL of the nodes' entries in etcd."""
    podwire.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
    podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    pods = {pod["spec"]["nodeName"]: pod for pod in podwire.get("pods")["items"]}
    etcd = podwire.status()["etcd"]["ip"]

    def reaches_etcd(timeout_s: int = 3) -> bool:
        curl = ("curl", "-s", f"-m{timeout_s}", f"http://{etcd}:2379/health")
        return "true" in podwire.node("node-1", *curl, check=False).out

    assert reaches_etcd(RESPONSE_TIMEOUT_S)
    podwire.podwire("cut", "node-1", "etcd")
    assert not reaches_etcd()
    name, ip = pods["node-0"]["metadata"]["name"], pods["node-1"]["status"]["podIP"]
    for _ in range(2):
        out = podwire.kubectl("exec", name, "--", "ping", "-c31", f"-W{RESPONSE_TIMEOUT_S}", ip).out
        assert "31 packets transmitted, 31 " in out
    assert not reaches_etcd()


def outside(status: dict[str, Any], number: int) -> str:
    """An address of the host that members of a cluster reach."""
    first = status["nodes"][0]["underlay"].split(".")
    return ".".join([*first[:2], "9", str(number)])


def address_of(podwire: Podwire, pod: str) -> str:
    """The address of a ready pod, or ""."""
    status = podwire.get("pod", pod)["status"]
    ready = any(c["type"] == "Ready" and c["status"] == "True" for c in status["conditions"])
    address: str = status.get("podIP", "") if ready else ""
    return address


# Nodes that wait for the CPU extend their timeouts.
@pytest.mark.serial
@pytest.mark.thorough(
    repeats="tests/sim/networks/test_gossip_network.py"
    "::test_packets_detour_around_a_broken_link_and_return_to_it"
)
def test_packets_take_a_detour_while_a_firewall_stops_those_of_a_node(podwire: Podwire) -> None:
    podwire.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
    podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    pods = {pod["spec"]["nodeName"]: pod for pod in podwire.get("pods")["items"]}
    here = pods["node-0"]["metadata"]["name"]
    there = pods["node-1"]["status"]["podIP"]

    def answers() -> bool:
        ping = podwire.kubectl("exec", here, "--", "ping", "-c1", "-W1", there, check=False)
        return " 0% packet loss" in ping.out

    assert answers()
    rule = ("INPUT", "-s", podwire.status()["nodes"][1]["ip"], "-j", "DROP")
    podwire.node("node-0", "iptables", "-I", *rule)
    wait_for("there is a detour", answers)
    reason = "through node-2: no response on the direct link"
    assert f"node-0: node-1 is reachable {reason}" in podwire.podwire("status").out
    note = "# pods of node-1, through node-2: the direct link is missing, broken or lossy"
    assert note in podwire.podwire("trace", "node-0", there).out
    podwire.node("node-0", "iptables", "-D", *rule)
    wait_for("the link is used again", lambda: reason not in podwire.podwire("status").out)
    assert answers()

    # Cut the link while the pods exchange ten packets a second: those of two seconds are lost.
    ping = ("exec", here, "--", "ping", "-c", "60", "-i", "0.1", there)
    with ThreadPoolExecutor() as executor:
        pinging = executor.submit(podwire.kubectl, *ping)
        assert answers()
        podwire.podwire("cut", "node-0", "node-1")
        arrived = [int(number) for number in re.findall(r"seq=(\d+)", pinging.result().out)]
    assert arrived[-1] >= 59
    assert max(later - one for one, later in pairwise([0, *arrived])) <= 20
    assert reason in podwire.podwire("status").out


def test_a_wrong_key_or_duplicate_name_cannot_join(podwire: Podwire) -> None:
    status = podwire.status()
    join = f"-join={status['nodes'][0]['underlay']}:7946"
    with serf_agent(outside(status, 7), "spy", join, "-encrypt=AAAAAAAAAAAAAAAAAAAAAA==") as spy:
        assert spy.process.wait(60) != 0
    refused = (
        "rejected a message from a program on the host: the stream is encrypted, but this cluster "
        "has no key"
    )
    assert f"node-0: {refused}" in podwire.podwire("status").out
    with serf_agent(outside(status, 6), "node-1", join) as twin:
        assert twin.process.wait(60) == 0
    assert f"{outside(status, 6)} claims the name node-1" in podwire.podwire("status").out


def test_a_node_that_joins_gets_the_real_address_of_one_that_was_removed(podwire: Podwire) -> None:
    before = podwire.status()["nodes"]
    podwire.podwire("nodes", "remove", "node-1", "--force")
    podwire.podwire("nodes", "add", "late", "later")
    nodes = {node["name"]: node for node in podwire.status()["nodes"]}
    assert nodes["late"]["underlay"] == before[1]["underlay"]

    def alive(node: str) -> set[str]:
        lines = map(str.split, podwire.node(node, "serf", "members").out.splitlines())
        return {name for name, _, state, *_ in lines if state == "alive"}

    wait_for("all know all", lambda: all(alive(name) == {*nodes} for name in nodes))

    def route_count(node: str) -> int:
        return podwire.node(node, "ip", "route").out.count(" dev tunl0 proto gossip")

    # A member's subnet can arrive in a later update than the member.
    wait_for("all have all routes", lambda: all(route_count(name) == 3 for name in nodes))

    def subnets() -> dict[str, str]:
        return {
            node["name"]: node["network_status"]["subnet"] for node in podwire.status()["nodes"]
        }

    had = subnets()
    podwire.podwire("stop")
    podwire.podwire("start")
    assert subnets() == had
    assert "also claimed" not in podwire.podwire("status").out


def test_a_real_serf_agent_joins_and_all_see_each_other(podwire: Podwire) -> None:
    status = podwire.status()
    nodes = status["nodes"]
    first, own = nodes[0]["underlay"], outside(status, 9)
    join = f"-join={first}:7946"
    with serf_agent(own, "real", "-tag=role=web", join) as serf:
        wait_for("serf sees all nodes", lambda: len(serf.members()) == 4)
        address, status, tags = serf.members()["node-2"]
        assert (address, status) == (f"{nodes[2]['underlay']}:7946", "alive")
        assert {"addr=172.17.4.203", "podcidr=10.244.2.0/24", "role=node"} <= tags
        row = ["real", f"{own}:7946", "alive", "role=web"]

        def sees_serf(node: str) -> bool:
            lines = podwire.node(node, "serf", "members").out.splitlines()
            return row in [line.split() for line in lines]

        wait_for("all nodes see serf", lambda: all(sees_serf(node["name"]) for node in nodes))

        # serf's own client also drives an emulated node.
        rpc = f"-rpc-addr={first}:7373"
        assert f"node-2  {nodes[2]['ip']}:7946" in serf.program.run("members", rpc)
        assert "dispatched" in serf.program.run("event", rpc, "deploy", "v2")
        wait_for(
            "another node hears it",
            lambda: "serf event: deploy v2" in podwire.podwire("logs", "node-2").out,
        )
        assert "Successfully contacted all live nodes" in serf.program.run("reachability", rpc)

        with stopped(nodes[1]["pid"]):
            wait_for(
                "serf tells that node-1 failed",
                lambda: serf.members()["node-1"][1] == "failed",
                within_s=60,
            )
        # A member that missed its response probes a failed member itself, but only every 30 s.
        wait_for("node-1 is back", lambda: serf.members()["node-1"][1] == "alive", within_s=75)
        assert {row[1] for row in serf.members().values()} == {"alive"}

        rpc = f"-rpc-addr={nodes[2]['underlay']}:7373"
        assert "Graceful leave complete" in serf.program.run("leave", rpc)
        wait_for("node-2 has left", lambda: serf.members()["node-2"][1] == "left")
        wait_for(
            "node-0 has no route to it",
            lambda: "10.244.2.0/24" not in podwire.node("node-0", "ip", "route").out,
        )

        podwire.podwire("down")
        expected = {"real": "alive", "node-0": "left", "node-1": "left", "node-2": "left"}
        wait_for(
            "all nodes have left",
            lambda: {name: row[1] for name, row in serf.members().items()} == expected,
        )
