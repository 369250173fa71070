"""The frames of the live map, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import podwire
from podwire.agents.node.control.live import traffic
from podwire.agents.node.control.state import inspection
from podwire.diagnosis import lasting_findings
from podwire.emulator.kube.client import resource
from podwire.emulator.net.sim.world import EPOCH_S
from podwire.map.core import pace
from podwire.map.core.snapshot import View
from podwire.map.live import LINGER_S, LiveMap
from podwire.map.objects import WatchedObjects
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire import Cluster

Frame = dict[str, Any]


def now() -> float:
    return EPOCH_S + asyncio.get_running_loop().time()


def map_of(cluster: Cluster) -> LiveMap:
    machines = cluster._machines
    return LiveMap(cluster._api.client, machines.status, machines.transport, clock=now)


@contextlib.asynccontextmanager
async def watching(cluster: Cluster, selected: str = "") -> AsyncIterator[Frame]:
    """Yield a dictionary that always holds the newest frame."""
    live, newest = map_of(cluster), {}

    async def read() -> None:
        async for frame in live.frames(View(selected=selected)):
            newest.update(frame)

    async with asyncio.TaskGroup() as group:
        group.create_task(read())
        await asyncio.sleep(1)
        yield newest
        await live.aclose()


def texts(frame: Frame, part: str) -> list[str]:
    return [each["text"] for each in frame[part]]


def table(frame: Frame, title: str) -> list[list[str]]:
    return next(each["rows"] for each in frame["details"]["tables"] if each["title"] == title)


def test_a_fault_made_by_hand_appears_within_a_second_with_the_finding_of_diagnose():
    faults = {
        "iptables -I INPUT -p udp --dport 8472 -j DROP": "",
        "ip route del 10.2.1.0/24": "node-0: route to 10.2.1.0/24 removed",
        "systemctl stop kube-proxy": "node-0: kube-proxy is inactive",
        "ip link set eth0 down": "node-0: eth0 is down",
    }

    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            await set_scene(cluster)
            async with watching(cluster, "machine/node-0") as frame:
                assert frame["summary"] == "2 nodes, no findings"
                assert frame["heading"] == "flannel · VXLAN"
                assert {"key": "service/default/web", "label": "web:80"} in frame["endpoints"][
                    "targets"
                ]
                route = next(row[0] for row in table(frame, "Routes") if row[2] == "flannel.1")
                for command, event in faults.items():
                    before = frame["findings"]
                    await sh(cluster, "node-0", command.replace("10.2.1.0/24", route))
                    await asyncio.sleep(0.99)
                    shown = [each["cause"] for each in frame["findings"]]
                    assert frame["findings"] != before
                    assert shown == [each.cause for each in await cluster.diagnose()]
                    assert not event or event.replace("10.2.1.0/24", route) in texts(
                        frame, "events"
                    )
                labels = {"metadata": {"labels": {"tier": "front"}}}
                await cluster._api.client.patch(resource.SERVICES, "default", "web", labels)
                await asyncio.sleep(0.99)
                # The Service's creation is not among the events, since the map was opened later.
                [change] = [each for each in frame["events"] if "Service web" in each["text"]]
                assert change["text"] == 'In Service web, metadata.labels.tier was added: "front"'
                assert (change["key"], change["level"]) == ("service/default/web", "change")

    podwire.run(main, time="virtual")


def test_a_fault_that_only_a_flow_meets_appears_and_ends():
    rule = "PREROUTING -t raw -p tcp -j NOTRACK"

    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            await set_scene(cluster)
            async with watching(cluster) as frame, asyncio.timeout(10):
                await sh(cluster, "node-0", f"iptables -I {rule}")
                while not frame["findings"]:
                    await asyncio.sleep(0.1)
                assert "NOTRACK" in frame["findings"][0]["cause"]
                await sh(cluster, "node-0", f"iptables -D {rule}")
                while frame["findings"]:
                    await asyncio.sleep(0.1)

    podwire.run(main, time="virtual")


def test_without_viewers_nothing_runs_and_a_slow_viewer_gets_the_newest_frame(monkeypatch):
    meter = traffic.Meter

    def hooks(kernel):
        waking = [each for each in kernel.watchers if each.__qualname__ == "Event.set"]
        drops = [each for each in kernel.drop_listeners if "DropLog" not in each.__qualname__]
        return len(drops + kernel.root.netfilter.conntrack.listeners + waking)

    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            live, kernels = map_of(cluster), set()
            # The nodes' kernels are in this process.
            monkeypatch.setattr(traffic, "Meter", lambda k, c: kernels.add(k) or meter(k, c))
            async with contextlib.aclosing(live.frames(View())) as frames:
                await anext(frames)
                for mtu in (1400, 1300):
                    await sh(cluster, "node-0", f"ip link set eth0 mtu {mtu}")
                    await asyncio.sleep(2)
                assert "node-0: eth0 has MTU 1300" in texts(await anext(frames), "events")
                assert [hooks(each) for each in kernels] == [3, 3]
            await asyncio.sleep(LINGER_S + 0.5)
            assert [hooks(each) for each in kernels] == [0, 0]
            assert [t for t in asyncio.all_tasks() if t.get_name().startswith("map.")] == []
            assert (await live.snapshot()).evidence.nodes.keys() == {"node-0", "node-1"}
            await live.aclose()

    podwire.run(main, time="virtual")


def flow(frame: Frame, protocol: str) -> Frame:
    ends = ("pod/default/client", "pod/default/w1", protocol)
    [found] = [f for f in frame["flows"] if (f["client"], f["server"], f["protocol"]) == ends]
    return found


def test_flows_have_the_rates_and_drops_of_real_packets():
    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            await set_scene(cluster)
            address = (await cluster.get("pod/w1"))["status"]["podIP"]
            async with watching(cluster) as frame:
                # Both nodes see these, and all but the first take the flow cache.
                await sh(cluster, "client", f"ping -q -c 50 -i 0.2 {address}")
                assert 8.5 <= flow(frame, "icmp")["packets_per_s"] <= 10.5
                await sh(cluster, "client", "curl -s web; sleep 1")
                found = flow(frame, "tcp")
                assert (found["service"], found["port"]) == ("service/default/web", 80)
                assert [each for each in frame["flows"] if each["drops_per_s"]] == []
                assert [each for each in frame["flows"] if "machine/" in str(each)] == []

                await sh(
                    cluster, "node-1", "iptables -t raw -I PREROUTING -p tcp --dport 80 -j DROP"
                )
                await sh(cluster, "client", "! curl -s -m 2 web")
                assert flow(frame, "tcp")["drops_per_s"] > 0
                heal = f"podwire heal --name {frame['cluster']}"
                async with cluster.cut("node-0", "node-1"):
                    await sh(cluster, "client", f"! ping -q -c 10 -i 0.2 -W 1 {address}")
                    assert flow(frame, "icmp")["drops_per_s"] > 1
                    command = frame["faults"][0]["action"]["command"]
                    assert command == f"{heal} node-0 node-1"
                    await asyncio.sleep(2)
                    assert frame["faults"][0]["count"] == "has matched 10 of your packets"
                for fault, state in ((cluster.hang, "hangs"), (cluster.crash, "has crashed")):
                    async with fault("w1"):
                        await asyncio.sleep(3)
                        (shown,) = frame["faults"]
                        assert shown["text"] == f"pod/w1 {state}"
                        assert "count" not in shown
                        assert shown["action"]["command"] == f"{heal} pod/w1"

    podwire.run(main, time="virtual")


def test_silent_components_delay_nothing_and_their_timers_are_shown():
    async def main():
        async with podwire.Cluster(nodes=2, network="calico", time="virtual") as cluster:
            await set_scene(cluster)
            async with watching(cluster, "pod/default/w1") as frame:
                assert frame["timers"] == []
                async with cluster.poweroff("node-1"):
                    await asyncio.sleep(0.9)
                    assert "node-1 has no power" in frame["findings"][0]["cause"]
                    assert "node-1: powered off" in texts(frame, "events")
                    grace, hold = frame["timers"]
                    assert hold["text"] == "node-1 silent; BGP hold timer on node-0"
                    await asyncio.sleep(grace["expires_at"] - now() - 2)
                    assert "node-1: NotReady" not in texts(frame, "events")
                    await asyncio.sleep(12)
                    assert "node-1: NotReady" in texts(frame, "events")
                    assert [t for t in texts(frame, "timers") if "eviction of" in t and "w1" in t]
                async with cluster.hang("controlplane"):
                    await sh(cluster, "node-0", "ip link set eth0 down")
                    await asyncio.sleep(0.9)
                    assert "node-0: eth0 is down" in texts(frame, "events")
                    assert "last known" in frame["stale"]
                    assert frame["details"]["title"] == "Pod w1"
                await asyncio.sleep(2)
                assert frame["stale"] == ""

    podwire.run(main, time="virtual")


def test_only_a_node_that_changes_is_read_and_within_a_second(monkeypatch):
    monkeypatch.setattr(pace, "MAX_FOLLOWED_MACHINES", 0)
    monkeypatch.setattr(pace, "MIN_RECHECK_S", 1000)
    monkeypatch.setattr(pace, "MAX_RECHECK_S", 1000)
    inspect, read = inspection.inspect, []
    monkeypatch.setattr(
        inspection, "inspect", lambda n, *a, **k: read.append(n) or inspect(n, *a, **k)
    )
    faults = {
        "iptables -I INPUT -p udp --dport 8472 -j DROP": "iptables -D INPUT 1",
        "sysctl -w net.ipv4.ip_forward=0": "sysctl -w net.ipv4.ip_forward=1",
        "systemctl stop kube-proxy": "systemctl start kube-proxy",
        "ip link set flannel.1 down": "",
    }

    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            await set_scene(cluster)
            async with watching(cluster, "service/default/web") as frame:
                await asyncio.sleep(15)
                assert frame["full_check"].startswith("podwire diagnose --name ")
                assert [row[::2] for row in table(frame, "Endpoints")] == [["w1", "Ready"]]
                for fault, repair in faults.items():
                    assert frame["findings"] == []
                    read.clear()
                    await sh(cluster, "node-0", fault)
                    await asyncio.sleep(0.99)
                    assert "node-0" in frame["findings"][0]["cause"]
                    assert set(read) == {"node-0"}
                    await sh(cluster, "node-0", repair or "true")
                    await asyncio.sleep(0.99)
                async with cluster.hang("node-1"):
                    await asyncio.sleep(1)
                    assert "node-1: hung" in texts(frame, "events")

    podwire.run(main, time="virtual")


def test_the_second_look_of_diagnose_in_a_large_cluster_reads_only_the_named_node(monkeypatch):
    monkeypatch.setattr(lasting_findings, "MAX_MACHINES_READ_TWICE", 0)
    inspect, read = inspection.inspect, []
    monkeypatch.setattr(
        inspection, "inspect", lambda n, *a, **k: read.append(n) or inspect(n, *a, **k)
    )

    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            await set_scene(cluster)
            await sh(cluster, "node-0", "sysctl -w net.ipv4.ip_forward=0")
            read.clear()
            assert [each.node for each in await cluster.diagnose()] == ["node-0"]
            assert sorted(read) == ["node-0", "node-0", "node-1"]

    podwire.run(main, time="virtual")


def test_the_map_does_not_keep_the_routine_events_of_pods():
    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            await set_scene(cluster)
            api = cluster._api.client
            objects = WatchedObjects(api)
            watch = asyncio.create_task(objects.run("flannel"))
            await objects.has_result.wait()
            watch.cancel()
            stored = {each["reason"] for each in (await api.list(resource.EVENTS)).items}
            kept = {each["reason"] for each in objects.objects()["Event"]}
            assert stored - kept >= {"Scheduled", "Pulled", "Created", "Started"}
            assert kept

    podwire.run(main, time="virtual")


def test_the_routes_to_the_addresses_of_a_ring_are_shown_with_their_tables():
    async def main():
        options = {"network": "gossip", "topology": "ring", "dns": False}
        async with (
            podwire.Cluster(nodes=4, time="virtual", **options) as cluster,
            watching(cluster, "machine/node-0") as frame,
        ):
            assert frame["summary"] == "4 nodes, no findings"
            route = "172.17.4.203/32 in table 7946"
            assert [route, "172.17.4.202", "tunl0"] in map(list, table(frame, "Routes"))
            await sh(cluster, "node-0", "ip route flush table 7946")
            await asyncio.sleep(0.99)
            assert f"node-0: route to {route} removed" in texts(frame, "events")

    podwire.run(main, time="virtual")
