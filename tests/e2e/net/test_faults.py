"""Links and nodes that podwire breaks and heals, on one Calico cluster.

node-2 is cut off from everything when the tests begin, so that Kubernetes has noticed by the time
of the last test.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.builders import pod
from tests.support.harness import RESPONSE_TIMEOUT_S, Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

# Then the pod is evicted after its own toleration.
NOT_READY_S = 10
EVICTED_AFTER_S = 1
TOLERATION = {
    "key": "node.kubernetes.io/unreachable",
    "operator": "Exists",
    "effect": "NoExecute",
    "tolerationSeconds": EVICTED_AFTER_S,
}
CLUSTER = f"""
network: calico
nodes: 3
timings: {{notReadyAfter: {NOT_READY_S}s}}
"""


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[Podwire]:
    podwire = Podwire(home, f"faults{os.getpid()}")
    podwire.podwire("up", "-", "--detach", "--with-parent", stdin=CLUSTER)
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        far = pod("far", "node-2", tolerations=[TOLERATION])
        podwire.kubectl("apply", "-f", "-", stdin=json.dumps(far))
        podwire.kubectl("wait", "--for=condition=Ready", "pod/far", "--timeout=60s")
        podwire.podwire("cut", "node-2")
        yield podwire
    finally:
        podwire.podwire("down")


def node(cluster: Podwire, name: str) -> dict[str, Any]:
    return next(each for each in cluster.status()["nodes"] if each["name"] == name)


def session(cluster: Podwire, ip: str) -> str:
    """node-0's session with another node."""
    shown = cluster.podwire("calicoctl", "--node", "node-0", "node", "status").out
    return next(line for line in shown.splitlines() if f" {ip} " in line)


def heal(cluster: Podwire) -> str:
    return f"podwire heal --name {cluster.name}"


def pings(cluster: Podwire, source: str, ip: str, limit_s: int = 1) -> bool:
    ping = cluster.node(source, "ping", "-c1", f"-W{limit_s}", ip, check=False)
    return " 0% packet loss" in ping.out


def test_a_cut_link_loses_packets_until_it_is_healed(cluster: Podwire) -> None:
    other = node(cluster, "node-1")["ip"]
    assert pings(cluster, "node-0", other, RESPONSE_TIMEOUT_S)
    said = cluster.podwire("cut", "node-0", "node-1").out
    assert said == f"node-0 ↔ node-1 is cut; '{heal(cluster)}' restores the link\n"
    assert not pings(cluster, "node-0", other)
    shown = f"\nnode-0 ↔ node-1 is cut ({heal(cluster)})\n  It has matched 1 of your packets.\n"
    assert shown in cluster.podwire("status").out
    counted = cluster.status()["cuts"][-1]
    assert (counted["packets"], counted["uncounted_machines"]) == (1, [])
    cuts = [(cut["machines"], cut["others"]) for cut in cluster.status()["cuts"]]
    assert cuts == [(["node-2"], []), (["node-0"], ["node-1"])]
    trace = cluster.podwire("trace", "node-0", "node-1", check=False)
    assert re.search(r"^Cause: .*node-0.*node-1 is cut.*\nRemedy: podwire heal", trace.out, re.M)
    # ARP fails too.
    cluster.node("node-0", "ip", "neigh", "del", other, "dev", "eth0")
    said = cluster.node("node-0", "ping", "-c1", f"-W{RESPONSE_TIMEOUT_S}", other, check=False).out
    assert "Destination Host Unreachable" in said
    assert f"{other} dev eth0 FAILED" in cluster.node("node-0", "ip", "neigh").out
    trace = cluster.podwire("trace", "node-0", "node-1", check=False)
    assert re.search(r"^Cause: .*node-1 is cut", trace.out, re.M)
    cluster.podwire("heal", "node-1", "node-0")
    # A ping may be dropped with the ARP resolution that the trace has begun.
    wait_for("a reply", lambda: pings(cluster, "node-0", other))
    assert [cut["machines"] for cut in cluster.status()["cuts"]] == [["node-2"]]


@pytest.mark.parametrize(
    ("argv", "said"),
    [
        (
            ("cut", "node-9"),
            "unknown name 'node-9' (available: node-0, node-1, node-2, controlplane",
        ),
        (("cut", "node-0", "node-0"), "node-0 is on both sides of the link"),
        (("cut", "node-0", "--loss", "0"), "--loss must be between 1 and 100 percent, got 0"),
        (("cut", "etcd", "controlplane"), "traffic between controlplane and etcd is not emulated"),
        (("impair", "--port", "0", "--loss", "100", "node-0"), "--port must be between 1 and"),
        (("slow", "--delay", "", "node-0"), "--delay must be a duration"),
        (("crash", "node-0", "node-9"), "unknown name 'node-9'"),
        (
            ("slow", "node-0", "--delay", "soon"),
            "--delay must be a duration such as 500ms or 2s, got 'soon'",
        ),
        (("slow", "node-0", "--delay", "1h"), "must be more than 0 s and at most 60 s, got 3600 s"),
        (("hang", "node-0", "--delay", "1s"), "--delay does not apply to hang; use 'podwire slow'"),
        (
            ("poweroff", "node-0/kube-proxy"),
            "poweroff applies only to nodes, controlplane and etcd",
        ),
        (
            ("heal", "node-0", "node-1"),
            "no fault is active at node-0 node-1 (active link faults: node-2",
        ),
    ],
)
def test_bad_input_breaks_nothing(cluster: Podwire, argv: tuple[str, ...], said: str) -> None:
    done = cluster.podwire(*argv, check=False)
    assert done.code == 2
    assert said in done.err
    assert done.err.count("\n") == 1
    assert node(cluster, "node-0")["ready"]


def test_programs_and_slow_machines_are_shown_until_they_are_healed(cluster: Podwire) -> None:
    said = cluster.podwire("crash", "node-0/kube-proxy").out
    assert said == f"node-0/kube-proxy is down; '{heal(cluster)} node-0/kube-proxy' restores it\n"
    said = cluster.podwire("slow", "--delay", "100ms", "node-1", "etcd").out
    slow = "is slow: it pauses for 0.1 s at a time (podwire slow)"
    assert said.splitlines() == [
        f"{name} {slow}; '{heal(cluster)} {name}' restores it" for name in ("node-1", "etcd")
    ]
    shown = cluster.podwire("status").out
    assert f"\nnode-0/kube-proxy is down ({heal(cluster)})\n" in shown
    assert all(f"\n{line}\n" in shown for line in said.splitlines())
    assert cluster.node("node-1", "hostname").out == "node-1\n"
    again = cluster.podwire("slow", "etcd", check=False)
    assert (again.code, f"etcd {slow}" in again.err) == (2, True)
    assert cluster.podwire("heal", "kube-proxy").out == "healed: node-0/kube-proxy\n"
    assert cluster.podwire("heal", "node-1").out == "healed: node-1\n"
    assert cluster.podwire("heal", "etcd").out == "healed: etcd\n"
    assert "slow" not in cluster.podwire("status").out


def test_a_crash_closes_bgp_sessions_immediately_and_lasts_until_healed(cluster: Podwire) -> None:
    crashed = node(cluster, "node-1")
    wait_for("BGP is up", lambda: "Established" in session(cluster, crashed["ip"]))
    cluster.podwire("crash", "node-1")
    wait_for("BGP is down", lambda: "Established" not in session(cluster, crashed["ip"]), 5)
    why = f"node-1 has crashed (podwire crash); '{heal(cluster)} node-1' restores it"
    assert f"\n{why}\n" in cluster.podwire("status").out
    command = cluster.node("node-1", "hostname", check=False)
    assert (command.code, command.err) == (1, f"podwire: {why}\n")
    again = cluster.podwire("hang", "node-1", check=False)
    assert (again.code, again.err) == (2, f"podwire: {why}\n")
    now = node(cluster, "node-1")
    assert (now["pid"], now["restarts"], now["fault"]) == (0, crashed["restarts"], "crash")
    cluster.podwire("heal", "node-1")
    assert cluster.node("node-1", "hostname").out == "node-1\n"


def test_a_pod_on_a_hung_node_is_not_reported_as_missing(cluster: Podwire) -> None:
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(pod("near", "node-1")))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/near", "--timeout=60s")
    cluster.podwire("hang", "node-1")
    cluster.podwire("cut", "pod/near")
    status = cluster.status()
    cluster.podwire("heal", "node-1")
    cluster.podwire("heal", "pod/near")
    cluster.kubectl("delete", "pod/near", "--now")
    for faults in (status["cuts"], status["topology"]["faults"]):
        [cut] = (each for each in faults if "near" in json.dumps(each))
        assert "unmatched" not in cut


def test_a_hung_node_resumes_and_a_powered_off_node_restarts(cluster: Podwire) -> None:
    before = node(cluster, "node-1")
    cluster.podwire("hang", "node-1")
    assert not pings(cluster, "node-0", before["ip"])
    trace = cluster.podwire("trace", "node-0", "node-1", check=False)
    assert re.search(rf"^Cause:  node-1 .*\nRemedy: {heal(cluster)} node-1$", trace.out, re.M)
    cluster.podwire("heal", "node-1")
    assert node(cluster, "node-1")["pid"] == before["pid"]
    wait_for("node-1 answers", lambda: pings(cluster, "node-0", before["ip"]))
    cluster.podwire("poweroff", "node-1")
    assert not pings(cluster, "node-0", before["ip"])
    # With its link cut as well it could not become ready, so both faults are healed.
    cluster.podwire("cut", "node-1")
    healed = cluster.podwire("heal", "node-1").out
    count = r"it matched .* of your packets \(no count from node-1\)"
    assert re.fullmatch(f"healed: node-1 ↔ all others is cut; {count}\nhealed: node-1\n", healed)
    assert node(cluster, "node-1")["pid"] != before["pid"]
    wait_for("node-1 answers", lambda: pings(cluster, "node-0", before["ip"]))
    # Commands do not wait for something that cannot happen.
    cluster.podwire("hang", "controlplane")
    why = f"controlplane hangs (podwire hang); '{heal(cluster)} controlplane' restores it"
    assert cluster.podwire("cut", "far", "node-1", check=False).err == f"podwire: {why}\n"
    assert "response: echo reply" in cluster.podwire("trace", "node-0", "node-1").out
    cluster.podwire("crash", "node-1")
    healed = cluster.podwire("heal", "node-1").out
    assert healed == "healed: node-1; it becomes ready when controlplane can be reached\n"
    cluster.podwire("heal", "controlplane")
    wait_for("node-1 is ready", lambda: node(cluster, "node-1")["ready"])


def test_a_node_that_is_cut_off_is_not_ready_and_loses_its_pods(cluster: Podwire) -> None:
    def ready() -> str:
        conditions = cluster.get("node", "node-2")["status"]["conditions"]
        return str(next(each["status"] for each in conditions if each["type"] == "Ready"))

    wait_for("node-2 is not ready", lambda: ready() == "Unknown", NOT_READY_S + 20, 0.5)
    wait_for(
        "its pod is evicted",
        lambda: "deletionTimestamp" in cluster.get("pod", "far")["metadata"],
        EVICTED_AFTER_S + 20,
        0.5,
    )
    with pytest.raises(subprocess.TimeoutExpired):
        cluster.run(["kubectl", "logs", "far"], timeout_s=2)
    # podwire still reaches it.
    assert cluster.node("node-2", "hostname").out == "node-2\n"
    began = time.monotonic()
    cluster.podwire("heal")
    wait_for("node-2 is ready", lambda: ready() == "True", 60, 0.5)
    wait_for("its pod is gone", lambda: cluster.kubectl("get", "pod", "far", check=False).code, 60)
    assert time.monotonic() - began < 60
