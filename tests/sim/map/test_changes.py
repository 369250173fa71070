"""An open map shows every kind of change promptly, and rests without one; in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import TYPE_CHECKING, Any

import podwire
from podwire.map import live, outcomes, poller
from podwire.map.core import pace
from podwire.map.core.snapshot import View
from tests.sim.map.test_live import map_of, watching
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.diagnosis.core.model.evidence import Evidence

# A machine's report, and a poll that follows another one.
PROMPT_S = 1.5
# These move without a change: the counters of devices and of ARP and conntrack, and timers.
MOVING = {
    *("rx_packets", "rx_bytes", "tx_packets", "tx_bytes", "neighbours", "conntrack_count"),
    *("expires_in_s", "silent_for_s", "history"),
}
COMMANDS = [
    ("node-0", "ip route add 192.0.2.0/24 dev eth0"),
    ("node-0", "iptables -I OUTPUT -d 192.0.2.1 -j DROP"),
    ("node-0", "! ping -c 1 -W 1 192.0.2.1"),
    ("node-1", "sysctl -w net.ipv4.conf.all.rp_filter=2"),
    ("client", "nc -l -p 9000 >/dev/null 2>&1 &"),
    ("node-0", "nc -u -l -p 9001 >/dev/null 2>&1 &"),
    ("node-1", "systemctl stop kube-proxy"),
    ("node-1", "systemctl start kube-proxy"),
    ("node-1", "echo > /etc/resolv.conf"),
]


def steady(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: steady(each) for name, each in value.items() if name not in MOVING}
    return [steady(each) for each in value] if isinstance(value, list) else value


def content(evidence: Evidence) -> dict[str, Any]:
    pods = {pod["metadata"]["name"]: pod["status"] for pod in evidence.all("Pod")}
    return {"pods": pods, "topology": evidence.topology, **steady(dict(evidence.nodes))}


@contextlib.asynccontextmanager
async def opened(cluster: podwire.Cluster) -> AsyncIterator[live.LiveMap]:
    live_map = map_of(cluster)
    async with contextlib.aclosing(live_map.frames(View())) as frames:
        await anext(frames)
        yield live_map
    await live_map.aclose()


def test_soon_after_each_kind_of_change_the_map_equals_a_fresh_reading(monkeypatch):
    # Without rechecks, the map learns only what is reported.
    for name in ("MIN_RECHECK_S", "MAX_RECHECK_S", "MAX_RECHECK_WITH_TIMERS_S"):
        monkeypatch.setattr(pace, name, 1000)
    monkeypatch.setattr(pace, "FAILURES_ROUND_INTERVAL_S", 1000)
    monkeypatch.setattr(pace, "MAX_FOLLOWED_MACHINES", 0)

    async def main():
        async with podwire.Cluster(nodes=2, network="calico", time="virtual") as cluster:
            await set_scene(cluster)
            async with opened(cluster) as live_map:
                seen = [content(await evidence_of(cluster))]

                async def check(change: str) -> None:
                    await asyncio.sleep(PROMPT_S)
                    shown = live_map.newest_evidence()
                    assert shown is not None
                    seen.append(content(await evidence_of(cluster)))
                    assert seen[-1] != seen[-2], f"no effect: {change}"
                    assert content(shown) == seen[-1], change

                for place, command in COMMANDS:
                    await sh(cluster, place, command)
                    await check(command)
                faults = {
                    "cut": cluster.cut("node-0", "node-1"),
                    "hung daemon": cluster.hang("node-0/kube-proxy"),
                    "closed session": cluster.crash("node-1/bird"),
                }
                for name, fault in faults.items():
                    async with fault:
                        await check(name)
                    await check(f"healed {name}")
                await cluster.delete("pod/w1")
                await check("deleted pod")
                async with cluster.crash("node-1"):
                    await check("crashed node")

    podwire.run(main, time="virtual")


def test_an_idle_map_rarely_polls_and_still_shows_traffic_promptly(monkeypatch):
    calls = Counter[str]()

    def count(owner: object, name: str) -> None:
        function = getattr(owner, name)

        def counted(*args: Any, **kwargs: Any) -> Any:
            calls[name] += 1
            return function(*args, **kwargs)

        monkeypatch.setattr(owner, name, counted)

    count(poller.Poller, "_observe")
    count(outcomes, "look")

    async def main():
        async with podwire.Cluster(nodes=2, network="calico", time="virtual") as cluster:
            await set_scene(cluster)
            address = (await cluster.get("pod/w1"))["status"]["podIP"]
            await asyncio.sleep(10)
            async with watching(cluster) as frame:
                await asyncio.sleep(5)
                calls.clear()
                await asyncio.sleep(60)
                assert 1 <= calls["_observe"] <= 60 / pace.MAX_RECHECK_S + 1
                assert calls["look"] <= 1

                def pings() -> list[Any]:
                    return [flow for flow in frame["flows"] if flow["protocol"] == "icmp"]

                await sh(cluster, "client", f"ping -c 1 {address}")
                await asyncio.sleep(1.1)
                assert len(pings()) == 1
                await asyncio.sleep(11)
                assert pings() == []

    podwire.run(main, time="virtual")
