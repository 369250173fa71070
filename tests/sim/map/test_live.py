"""The frames of the live map, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

import podwire
from podwire.emulator.cluster.map.core.snapshot import View
from podwire.emulator.cluster.map.live import LINGER_S, LiveMap
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire import Cluster

Frame = dict[str, Any]


def map_of(cluster: Cluster) -> LiveMap:
    machines = cluster._machines
    return LiveMap(cluster._api.client, machines.status, machines.transport)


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

    podwire.run(main, time="virtual")


def test_without_viewers_nothing_runs_and_a_slow_viewer_gets_the_newest_frame():
    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            live = map_of(cluster)
            async with contextlib.aclosing(live.frames(View())) as frames:
                await anext(frames)
                for mtu in (1400, 1300):
                    await sh(cluster, "node-0", f"ip link set eth0 mtu {mtu}")
                    await asyncio.sleep(2)
                assert "node-0: eth0 has MTU 1300" in texts(await anext(frames), "events")
            await asyncio.sleep(LINGER_S + 0.5)
            assert [t for t in asyncio.all_tasks() if t.get_name().startswith("map.")] == []
            assert (await live.snapshot()).evidence.nodes.keys() == {"node-0", "node-1"}
            await live.aclose()

    podwire.run(main, time="virtual")
