"""The map and its protocol stream while machines are late, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, Any

import podwire
from podwire.map.source import FrameSource
from tests.support.cluster.diagnosis import set_scene
from tests.support.late_machines import LateMachines
from tests.support.protocol_view import now

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


class Viewer:
    """The newest frame, and everything that the two streams have said."""

    def __init__(self, late: LateMachines) -> None:
        self.late = late
        self.frame: dict[str, Any] = {}
        self.causes: set[str] = set()
        self.states: dict[str, list[str]] = {}

    async def read_frames(self, source: FrameSource) -> None:
        async for frame in source.frames({}):
            self.frame = frame
            self.causes |= {finding["cause"] for finding in frame["findings"]}

    async def read_events(self, source: FrameSource) -> None:
        async for line in source.frames({"protocol": [""]}):
            for event in line["events"]:
                if event["kind"] == "status":
                    self.states.setdefault(event["node"], []).append(event["state"])


@contextlib.asynccontextmanager
async def viewing(*late_names: str) -> AsyncIterator[Viewer]:
    async with podwire.Cluster(nodes=4, network="calico", time="virtual") as cluster:
        await set_scene(cluster)
        machines = cluster._machines
        viewer = Viewer(LateMachines(machines.transport, *late_names))
        api = cluster._api.client
        source = FrameSource("test", api, machines.status, viewer.late, now, can_act=False)
        async with asyncio.TaskGroup() as group:
            readers = viewer.read_frames(source), viewer.read_events(source)
            tasks = list(map(group.create_task, readers))
            yield viewer
            for task in tasks:
                task.cancel()
        await source.live.aclose()


def test_most_machines_being_late_is_one_finding():
    async def main():
        async with viewing("node-0", "node-1", "node-2") as viewer:
            await asyncio.sleep(15)
            [finding] = viewer.frame["findings"]
            assert finding["effects"] == ["Waiting for a response from node-0, node-1, node-2"]
            scene = json.dumps(viewer.frame["scene"])
            assert "waiting" in scene
            assert "no reply" not in scene
            viewer.late.released.set()
            await asyncio.sleep(2)
            assert (viewer.frame["findings"], viewer.frame["stale"]) == ([], "")
            assert viewer.causes == {finding["cause"]}
            assert viewer.states["node-1"] == ["waiting", "up"]

    podwire.run(main, time="virtual")


def test_a_machine_that_was_stuck_before_the_map_opened_is_reported_soon():
    async def main():
        async with viewing("node-1") as viewer:
            await asyncio.sleep(6)
            assert viewer.causes == set()
            assert viewer.frame["stale"] == "Waiting for a response from node-1"
            await asyncio.sleep(7)
            assert viewer.frame["findings"][0]["cause"].startswith("node-1 does not respond")
            viewer.late.released.set()
            await asyncio.sleep(2)
            assert viewer.frame["findings"] == []
            assert viewer.states["node-1"] == ["waiting", "hung", "up"]

    podwire.run(main, time="virtual")
