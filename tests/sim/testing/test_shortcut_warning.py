"""A test is told when a capture or a firewall rule misses control traffic, and only then."""

from __future__ import annotations

import asyncio
import warnings
from typing import TYPE_CHECKING, Any

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

pytestmark = pytest.mark.slow


def warnings_of(test: Callable[[podwire.Cluster], Awaitable[None]], **settings: Any) -> list[str]:
    async def main() -> None:
        async with podwire.Cluster(dns=False, time="virtual", **settings) as cluster:
            await test(cluster)

    with warnings.catch_warnings(record=True) as shown:
        warnings.simplefilter("always", RuntimeWarning)
        podwire.run(main, time="virtual")
    return [str(each.message) for each in shown]


async def drop(cluster: podwire.Cluster, port: int) -> None:
    rule = f"iptables -I OUTPUT -p tcp --dport {port} -j DROP"
    await cluster.exec("node-0", "sh", "-c", rule, check=True)


@pytest.mark.parametrize(("network", "protocol"), [("calico", "BGP"), ("flannel", "etcd")])
def test_a_capture_of_a_joining_node_warns_once(network: str, protocol: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.capture("node-0"):
            await cluster.add_node()
        await drop(cluster, 2379)

    [text] = warnings_of(test, nodes=1, network=network)
    assert f"node-0 lacks its {protocol} packets" in text
    assert 'control_traffic="emulated"' in text


def test_only_the_rule_against_control_traffic_warns() -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.capture("node-0"):
            await asyncio.sleep(15)
        async with cluster.session(pod="far", node="node-1"), cluster.capture("node-0"):
            assert (await cluster.trace("node-0", "far")).delivered
            await asyncio.sleep(90)  # long enough for a KEEPALIVE
        await drop(cluster, 80)
        await drop(cluster, 179)

    [text] = warnings_of(test, nodes=2, network="calico")
    assert "--dport 179" in text
    assert "does not block BGP" in text


@pytest.mark.parametrize("path", ["emulated", "host"])
def test_a_chosen_path_is_taken_without_a_warning(path: str) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        async with cluster.capture("node-0") as packets:
            await cluster.add_node()
        assert any(each.dst_port == 179 for each in packets) == (path == "emulated")
        await drop(cluster, 179)

    assert warnings_of(test, nodes=1, network="calico", control_traffic=path) == []
