"""Peers made with upstream's Go library join a running cluster from this host, and are joined."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.weave_go import build_peer, go_peer
from tests.support.waiting import until

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

CLUSTER = """
apiVersion: podwire.dev/v1alpha1
kind: Cluster
network: {type: weave, password: sesame}
nodes: 2
"""
BLOCK = f"{OWN_PREFIX}.121"


async def test_real_peers_and_nodes_find_each_other(home: Path) -> None:
    binary = build_peer(home)
    podwire = Podwire(home, f"weavepeer{os.getpid()}")
    (home / "cluster.yaml").write_text(CLUSTER)
    podwire.podwire("up", str(home / "cluster.yaml"), "--detach", "--with-parent")

    def connections(node: str) -> str:
        return podwire.node(node, "weave", "status", "connections").out

    try:
        first = podwire.status()["nodes"][0]["underlay"]
        joining = ("-password=sesame", f"-peers={first}")
        async with (
            go_peer(binary, f"{BLOCK}.1", "02:00:00:00:00:01", *joining) as one,
            go_peer(binary, f"{BLOCK}.2", "02:00:00:00:00:02", "-password=sesame") as other,
        ):
            # It knows one node, and connects to the other because that one names it.
            await until(lambda: "(go)" in connections("node-1"), "the peer finds the second node")
            assert "pending" in connections("node-0")
            # A node connects to a peer on this host on request.
            podwire.node("node-1", "weave", "connect", f"{BLOCK}.2")
            await until(
                lambda: f"-> {BLOCK}.2:6783" in connections("node-1"), "the node finds the peer"
            )
            for _ in range(100):
                peers = (await other.status())["Peers"]
                if {"node-0", "node-1", "go"} <= {peer["NickName"] for peer in peers}:
                    break
            assert len(peers) == 4
            # Channels that no node knows pass through them.
            one.tell("broadcast hello")
            await other.said("broadcast 02:00:00:00:00:01 hello")
        wrong = ("-password=guess", f"-peers={first}")
        async with go_peer(binary, f"{BLOCK}.3", "02:00:00:00:00:03", *wrong):
            await until(
                lambda: "node-0: no connection to " in podwire.podwire("status").out,
                "the status names who has another password",
            )
        out = podwire.podwire("status").out
        assert "the passwords differ" in out or "the passwords may differ" in out
        assert "no connection to" in podwire.podwire("logs", "node-0").out
    finally:
        podwire.podwire("down")
