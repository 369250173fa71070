"""Nodes as they were in 2017."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_every_program_on_a_node_follows_the_chosen_era(home: Path) -> None:
    podwire = Podwire(home, "era")
    podwire.podwire("up", "--nodes", "1", "--era", "2017", "--detach")
    try:
        podwire.env["KUBECONFIG"] = str(home / "era" / "kubeconfig")
        info = podwire.get("node", "node-0")["status"]["nodeInfo"]
        assert info["kubeletVersion"] == "v1.5.4+coreos.0"
        assert info["containerRuntimeVersion"] == "docker://1.12.6"
        # An unnamed port had a colon in kube-proxy's comments, and ip two blanks.
        podwire.kubectl("create", "service", "clusterip", "web", "--tcp=80")
        podwire.kubectl("create", "deployment", "web", "--image=nginx")
        rules = ("iptables", "-t", "nat", "-S", "KUBE-SERVICES")
        wait_for(
            "the Service has rules", lambda: "default/web" in podwire.node("node-0", *rules).out
        )
        assert "proto kernel  scope link" in podwire.node("node-0", "ip", "route").out
        today = podwire.podwire("exec", "--style", "modern", "node-0", "--", "ip", "route").out
        assert "proto kernel scope link" in today
    finally:
        podwire.podwire("down")
