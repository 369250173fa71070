"""More nodes than start in one batch: they discover each other before the prompt returns."""

from __future__ import annotations

import contextlib
import os
import signal
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.supervisor.startup import AT_ONCE
from tests.support.cluster.delivery import check_delivery
from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e
NODES = AT_ONCE + 2


def test_a_large_cluster_has_all_routes_and_a_restarted_node_skips_the_startup_barrier(
    home: Path,
) -> None:
    podwire = Podwire(home, f"cr{os.getpid()}")
    podwire.podwire("up", f"--nodes={NODES}", "--detach", "--fresh", "--with-parent")
    try:

        def routes(node: str) -> int:
            return podwire.node(node, "ip", "route", check=False).out.count("flannel.1 onlink")

        assert [routes(f"node-{number}") for number in (NODES - 1, 0)] == [NODES - 1] * 2
        podwire.node("node-0", "ping", "-c1", podwire.status()["nodes"][-1]["ip"])
        os.kill(podwire.status()["nodes"][0]["pid"], signal.SIGKILL)
        wait_for("it is back", lambda: podwire.status()["nodes"][0]["restarts"] == 1)
        wait_for("it has its routes", lambda: routes("node-0") == NODES - 1)
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        assert check_delivery(podwire) > 4 * NODES
    finally:
        podwire.podwire("down")


@pytest.mark.thorough(
    repeats="test_a_large_cluster_has_all_routes_and_a_restarted_node_skips_the_startup_barrier"
)
def test_a_large_calico_cluster_has_all_sessions_and_applies_later_changes(home: Path) -> None:
    podwire = Podwire(home, f"cc{os.getpid()}")
    podwire.podwire("up", f"--nodes={NODES}", "--network=calico", "--detach", "--with-parent")
    try:
        logs = (home / podwire.name / "logs").glob("node-*.log")
        assert sum("bird is listening for BGP" in log.read_text() for log in logs) == NODES
        # While all are stopped but the one that is asked, no session can come up.
        nodes = podwire.status()["nodes"]
        with contextlib.ExitStack() as stack:
            for node in nodes[:-1]:
                os.kill(node["pid"], signal.SIGSTOP)
                stack.callback(os.kill, node["pid"], signal.SIGCONT)
            sessions = podwire.node(nodes[-1]["name"], "birdc", "show", "protocols").out
        assert sessions.count("Established") == NODES - 1
        hosts = podwire.node("node-0", "ipset", "list", "cali40all-hosts-net").out
        assert all(node["ip"] in hosts for node in nodes)

        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        assert check_delivery(podwire) > 4 * NODES
    finally:
        podwire.podwire("down")
