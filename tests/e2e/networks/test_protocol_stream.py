"""The stream of protocol events, with processes."""

from __future__ import annotations

import json
import os
import signal
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire
from tests.support.protocol_view import Replay
from tests.support.ui import running_ui

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.mark.thorough("gossip", "weave")
@pytest.mark.parametrize("network", ["gossip", "weave", "calico"])
def test_nodes_that_join_hang_and_leave_while_a_page_is_open(network: str, home: Path) -> None:
    cluster, replay = Podwire(home, f"ps{os.getpid()}"), Replay()
    cluster.podwire("up", f"--network={network}", "--nodes=2", "-d", "--with-parent")
    try:
        path = "/podwire/map?protocol=&timeoutSeconds="
        with running_ui(cluster) as ui, ui.open("GET", f"{path}120") as stream:
            lines = (json.loads(line) for line in stream if line.strip())

            def until(condition) -> None:
                while not condition():
                    replay.add(next(lines))

            until(lambda: replay.via("node-0", "node-1") == "node-1")
            cluster.podwire("nodes", "add")
            until(lambda: replay.via("node-0", "node-2") and replay.via("node-2", "node-0"))
            # Only a sync is sure to name a member that its receiver does not know yet.
            named = replay.find("received", **({"label": "sync"} if network == "gossip" else {}))
            assert {each["peer"] for each in named} <= {*replay.ring}
            pid = cluster.status()["nodes"][1]["pid"]
            os.kill(pid, signal.SIGSTOP)
            try:
                until(lambda: replay.status("node-1") == "hung")
            finally:
                os.kill(pid, signal.SIGCONT)
            until(lambda: replay.status("node-1") == "up")
            # An injected fault is reported without waiting for the subscription's timeout.
            cluster.podwire("poweroff", "node-1")
            until(lambda: replay.status("node-1") != "up")
            assert replay.status("node-1") == "down"
            cluster.podwire("heal")
            until(lambda: replay.status("node-1") == "up")
            assert not replay.find("status", node="node-1")[-1].get("routine")
            cluster.podwire("nodes", "remove", "node-2")
            until(lambda: replay.ring == ["node-0", "node-1"])
            assert replay.find("note", text="node-2 was removed from the cluster")
        cluster.env["KUBECONFIG"] = cluster.podwire("kubeconfig").out.strip()
        out = cluster.kubectl("get", "--raw", f"{path}1").out
        assert json.loads(out.splitlines()[0])["nodes"] == ["node-0", "node-1"]
    finally:
        cluster.podwire("down")
