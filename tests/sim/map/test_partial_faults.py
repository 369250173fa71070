"""How the map shows faults that are partial, half repaired, or temporarily unobservable."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.map.core.snapshot import View
from podwire.map.live import LINGER_S
from tests.sim.diagnosis.test_routing import only_finding, repair
from tests.sim.map.test_live import map_of, texts, watching
from tests.support.builders import service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual", network="calico", nodes=2)
async def test_a_nic_that_goes_down_removes_the_default_route(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-0", "ip link set eth0 down")
    await repair(cluster, (await cluster.diagnose())[0], 30)
    assert (await cluster.trace("client", "web:80")).delivered

    await sh(cluster, "node-0", "ip link set eth0 down; ip link set eth0 up")
    await asyncio.sleep(90)
    finding = (await cluster.diagnose())[0]
    assert finding.problem == "node-0 has no default route"
    address = (await cluster.get("pod/w1"))["status"]["podIP"]
    # As on Linux, a stale entry for the gateway carries packets until its probes have failed.
    async with asyncio.timeout(15):
        while "lladdr" in await sh(cluster, "client", "ip neigh show 169.254.1.1"):
            await cluster.trace("client", f"{address}:80")
            await asyncio.sleep(1)
    for target in (f"{address}:80", "web:80"):
        cause = (await cluster.trace("client", target)).cause
        assert all(map(cause.count, (finding.problem, "169.254.1.1"))), cause
    await repair(cluster, finding, 120)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_partial_and_hidden_faults(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-1", "ip route del default")
    await repair(cluster, await only_finding(cluster, "node-1 has no default route", "outside"))
    async with cluster.cut("node-0", "node-1"):
        assert (await cluster.diagnose())[0].remedy.endswith("podwire heal node-0 node-1")

    await sh(cluster, "node-1", "iptables -I FORWARD -p tcp --dport 80 -j DROP")
    await cluster.apply(service("empty"))
    async with watching(cluster) as frame:
        await asyncio.sleep(2)
        rule, empty = (each["cause"] for each in frame["findings"])
        assert "forwarded packets (TCP port 80)" in rule
        assert "✕ blocked" not in str(frame["scene"])
        assert "0 ready pods" not in str(frame["scene"])
        async with cluster.crash("controlplane"):
            await asyncio.sleep(2)
            assert [each["cause"] for each in frame["findings"]][1:] == [
                rule,
                f"Last known: {empty}",
            ]
        await asyncio.sleep(10)
        assert empty in [each["cause"] for each in frame["findings"]]
        assert [each for each in texts(frame, "events") if f"Resolved: {empty[:20]}" in each] == []
        async with cluster.hang("node-1"):
            await asyncio.sleep(2)
            assert f"No longer observable: {rule}" in texts(frame, "events")

    live = map_of(cluster)
    await live.snapshot()
    await asyncio.sleep(LINGER_S + 5)
    await sh(cluster, "node-1", "iptables -D FORWARD -p tcp --dport 80 -j DROP")
    frames = live.frames(View())
    ended, command, gap = texts(await anext(frames), "events")[:3]
    assert command.startswith("On node-1: iptables -D FORWARD")
    assert (ended[:40], gap[:12]) == (f"Resolved: {rule}"[:40], "Not recorded")
    await frames.aclose()
    await live.aclose()


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_difference_is_shown_only_while_it_matters(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-0", "ip route del default; ip route add 0.0.0.0/1 via 172.17.4.1")
    async with watching(cluster) as frame:
        await asyncio.sleep(5)
        assert frame["findings"] == []
        await sh(cluster, "node-0", "ip route del 0.0.0.0/1")
        await asyncio.sleep(5)
        assert any("no default route" in each["cause"] for each in frame["findings"])
