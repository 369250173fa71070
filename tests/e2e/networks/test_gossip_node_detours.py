"""Node processes relay packets for each other's addresses."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

ADDRESSES = {"node-1": "172.17.4.202", "node-2": "172.17.4.203"}
WITHIN_S = 60.0


def test_a_missing_and_a_cut_link_are_bypassed(home: Path) -> None:
    cluster = Podwire(home, f"addresses{os.getpid()}")

    def is_relayed(node: str, ttl: int) -> bool:
        ping = ("ping", "-c1", "-W1", "-s3000", ADDRESSES[node])
        return f"ttl={ttl} " in cluster.node("node-0", *ping, check=False).out

    options = ("--nodes=4", "--topology=ring", "--no-dns", "--detach", "--with-parent")
    cluster.podwire("up", "--network=gossip", *options)
    try:
        wait_for("one relay leads to node-2", lambda: is_relayed("node-2", 63), within_s=WITHIN_S)
        cluster.podwire("cut", "node-0", "node-1")
        wait_for("two relays lead to node-1", lambda: is_relayed("node-1", 62), within_s=WITHIN_S)
    finally:
        cluster.podwire("down")
