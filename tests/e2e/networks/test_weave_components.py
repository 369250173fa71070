"""A Weave cluster whose components run in separate terminals, and the placement of its DNS pods."""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import RESPONSE_TIMEOUT_S, Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

CLUSTER = """
apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: {type: weave, password: sesame}
rbac: true
nodes: 3
"""
WITHIN_S = 40.0


def dns_servers(cluster: Podwire) -> dict[str, str]:
    """Return the address of a ready DNS pod for each node that has one."""
    each = '{range .subsets[*].addresses[*]}{.nodeName}={.ip}{" "}{end}'
    get = "kubectl", "-n", "kube-system", "get", "endpoints", "kube-dns", "-o", f"jsonpath={each}"
    return dict(word.split("=") for word in cluster.podwire(*get, check=False).out.split())


def resolves(cluster: Podwire, node: str, server_node: str, timeout_s: int = 1) -> bool:
    if (server := dns_servers(cluster).get(server_node)) is None:
        return False
    name = "kubernetes.default.svc.cluster.local"
    dig = "dig", f"+time={timeout_s}", "+tries=1", f"@{server}", name
    return "ANSWER: 1" in cluster.podwire("exec", node, "--", *dig, check=False).out


def test_a_late_node_gets_a_dns_pod_and_is_followed_to_another_address(home: Path) -> None:
    cluster = Podwire(home, name_with_free_block("weave"))
    path = home / "cluster.yaml"
    path.write_text(CLUSTER)
    terminals = Terminals(cluster)
    etcd = f"http://{OWN_PREFIX}.0.51:2379"
    shared = (str(path), "--cluster", cluster.name, "--etcd-endpoints", etcd)
    try:
        terminals.role("etcd", "etcd", *etcd_flags(home / "etcd", etcd))
        terminals.role("controlplane", "controlplane", *shared)
        terminals.role("node-1", "node", *shared, "--name", "node-1")
        wait_for("one node is a cluster", lambda: is_up(cluster, nodes=1), within_s=WITHIN_S)
        wait_for("DNS runs", lambda: resolves(cluster, "node-1", "node-1"), within_s=WITHIN_S)

        terminals.role("late", "node", *shared, "--name", "late")
        wait_for("a DNS pod moves", lambda: resolves(cluster, "node-1", "late"), within_s=WITHIN_S)
        assert resolves(cluster, "late", "node-1", RESPONSE_TIMEOUT_S)
        ranges = cluster.node("node-1", "ipset", "list", "weaver-no-masq-local").out

        terminals.running["node-1"].send_signal(signal.SIGSTOP)
        terminals.running["late"].kill()
        terminals.running["late"].wait(WITHIN_S)
        terminals.role("late", "node", *shared, "--name", "late", "--underlay", f"{OWN_PREFIX}.9.9")
        screen = terminals.screen("late")
        wait_for("it restarts", lambda: "ready: node late" in screen.read_text(), within_s=WITHIN_S)
        terminals.running["node-1"].send_signal(signal.SIGCONT)
        wait_for("its peer follows", lambda: resolves(cluster, "node-1", "late"), within_s=WITHIN_S)
        assert cluster.node("node-1", "ipset", "list", "weaver-no-masq-local").out == ranges
    finally:
        terminals.close()
