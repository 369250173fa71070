"""The counts of faults with processes; tests/sim/testing has the rules of counting."""

from __future__ import annotations

import pytest

import podwire

pytestmark = pytest.mark.slow


def test_a_count_is_current_and_outlasts_a_hung_and_a_crashed_node() -> None:
    with podwire.SyncCluster(nodes=2, dns=False) as cluster:
        ping = ("ping", "-c", "2", "-i", "0.2", cluster.node("node-1").address)
        with cluster.impair("node-0", "node-1", delay="1ms") as fault:
            cluster.exec("node-0", *ping, check=True)
            assert fault.packets == 4
            cluster.exec("node-0", *ping, check=True)
            with cluster.hang("node-1"):
                assert fault.packets == 8
            cluster.exec("node-0", *ping, check=True)
            with cluster.crash("node-1"):
                assert fault.packets == 12
        assert fault.packets == 12
