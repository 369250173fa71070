"""The counts of faults with processes; tests/sim/testing has the rules of counting."""

from __future__ import annotations

import urllib.request

import pytest

import podwire
from tests.support.paths import ROOT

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


def test_requests_through_the_hosts_entrance_miss_a_cut_of_the_client() -> None:
    with podwire.SyncCluster(nodes=2) as cluster:
        cluster.apply(ROOT / "examples/hello.yaml")
        cluster.wait("pod/client")
        url = cluster.url("web")
        with (
            pytest.raises(AssertionError, match="matched none") as missed,
            cluster.cut("client", "web"),
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response,
        ):
            assert response.status == 200
    text = str(missed.value)
    assert "the host, through its entrance on node-0 → pod default/web on node-1" in text
    assert "url()" in text
