"""Faults, schedules and chaos() with routers and racks, in virtual time."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire import Cluster

SAME_RACK, OTHER_RACK = "172.20.0.12", "172.20.1.11"
pytestmark = [
    pytest.mark.slow,
    pytest.mark.podwire(network="calico", racks=2, nodes=3, dns=False, time="virtual"),
]


async def round_trip_ms(cluster: Cluster, source: str, target: str) -> int | None:
    """Return the time of a ping, to 10 ms; None if there is no reply."""
    done = await cluster.exec(source, "ping", "-c", "2", "-W", "2", target)
    found = re.search(r"= ([\d.]+)/", done.stdout)
    return None if found is None else int(round(float(found[1]), -1))


async def stopped(cluster: Cluster) -> set[str]:
    return {each.name for each in (await cluster.topology()).machines if each.state != "running"}


async def test_a_fault_of_a_rack_affects_each_packet_once(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    assert cluster.nodes == ("node-0", "node-1", "node-2")
    assert cluster.routers == ("tor-0", "tor-1", "spine-0", "spine-1")
    for sides in (("rack-0",), ("rack-0", "rack-1"), ("rack-0", "spine-0,spine-1")):
        async with cluster.impair(*sides, delay="50ms"):
            assert await round_trip_ms(cluster, "node-0", OTHER_RACK) == 100, sides
            assert await round_trip_ms(cluster, "node-0", SAME_RACK) == 0, sides
    async with cluster.cut("rack-0"):
        await asyncio.sleep(10)
        assert "172.20.0.0/24" not in (await cluster.exec("tor-1", "ip", "route")).stdout
        assert await round_trip_ms(cluster, "node-0", SAME_RACK) == 0


async def test_a_rack_and_a_routers_daemon_can_fail(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    async with cluster.poweroff("rack-0"):
        assert await stopped(cluster) == {"node-0", "node-2", "tor-0"}
    assert await stopped(cluster) == set()
    async with cluster.hang("tor-0"):
        with pytest.raises(UsageError, match="crash rack-0: tor-0 hangs"):
            async with cluster.crash("rack-0"):
                pass
        assert await stopped(cluster) == {"tor-0"}
    async with cluster.crash("tor-1/bird"):
        assert (await cluster.exec("tor-1", "birdc", "show", "status")).exit_code != 0
    with pytest.raises(UsageError, match="the router tor-1 has no daemon 'kubelet'"):
        async with cluster.crash("tor-1/kubelet"):
            pass
    overlapping = [{"poweroff": "rack-1", "for": "5s"}, {"at": "1s", "crash": "tor-1"}]
    with pytest.raises(UsageError, match="crash of tor-1 at 1 s overlaps"):
        async with cluster.schedule(overlapping):
            pass


async def test_chaos_breaks_uplinks_and_waits_for_the_routes(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster

    async def tables() -> list[str]:
        return [(await cluster.exec(name, "ip", "route")).stdout for name in cluster.routers]

    before, faults = await tables(), []
    for seed in range(2):
        async with cluster.chaos(targets="tor-0", faults=["cut", "poweroff"], seed=seed) as chaos:
            await asyncio.sleep(10)
        assert await tables() == before
        faults += [each.get("cut") or each["poweroff"] for each in chaos.schedule]
    assert "tor-0" in faults
    assert ["tor-0", "spine-1"] in faults
