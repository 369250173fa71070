"""Follows and replays the protocol stream of a cluster, as the page does."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import TYPE_CHECKING, Any

import aiohttp

from podwire.emulator.base import fast_json
from podwire.emulator.net.sim.world import EPOCH_S
from podwire.map.protocol import ProtocolStream
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from podwire import Cluster

Event = dict[str, Any]
# The server and the token of the map that the demo serves.
DEMO_URL = re.compile(r"(http://\S+)/ui/\?token=(\w+)#/network\?view=protocol")


def now() -> float:
    return EPOCH_S + asyncio.get_running_loop().time()


def stream_of(cluster: Cluster) -> ProtocolStream:
    return ProtocolStream(cluster._machines.status, cluster._machines.transport, now)


async def follow(server: str, token: str, lines: list[Any]) -> None:
    """Collect the lines of a running server's stream over a WebSocket, until it ends."""
    async with (
        aiohttp.ClientSession(headers={"Authorization": f"Bearer {token}"}) as session,
        session.ws_connect(f"{server}/podwire/map?protocol=") as socket,
    ):
        async for message in socket:
            lines += [fast_json.loads(each) for each in message.data.splitlines() if each]


class Replay:
    """The lines so far, and the state that follows from them."""

    def __init__(self) -> None:
        self.lines: list[dict[str, Any]] = []
        self.events: list[Event] = []
        self.ring: list[str] = []
        # The newest event of each kind, by node and peer.
        self.newest: dict[tuple[str, str, str], Event] = {}

    def add(self, line: dict[str, Any]) -> None:
        self.lines.append(line := fast_json.loads(fast_json.dumps(line)))
        self.ring = line.get("nodes", self.ring)
        for event in line["events"]:
            self.events.append(event)
            node = event.get("node", "")
            if event["kind"] == "reset":
                self.newest = {k: v for k, v in self.newest.items() if k[1] != node}
            self.newest[event["kind"], node, event.get("peer", "")] = event

    def at(self, time: float) -> Replay:
        """Return the state after the events up to a time."""
        earlier = Replay()
        earlier.add({"events": [each for each in self.events if each["t"] <= time]})
        return earlier

    def status(self, node: str) -> str:
        return self.newest.get(("status", node, ""), {}).get("state", "")

    def belief(self, node: str, peer: str) -> str:
        return self.newest.get(("belief", node, peer), {}).get("state", "")

    def via(self, node: str, peer: str) -> str:
        return self.newest.get(("route", node, peer), {}).get("via", "")

    def find(self, kind: str, **fields: object) -> list[Event]:
        wanted = {"kind": kind, **fields}.items()
        return [e for e in self.events if all(e.get(name) == value for name, value in wanted)]

    async def until(self, condition: Callable[[], object], timeout_s: float = 300) -> None:
        await until(condition, within_s=timeout_s, every_s=0.2)


@contextlib.asynccontextmanager
async def watching(cluster: Cluster, *wanted: str) -> AsyncIterator[Replay]:
    """Yield a replay that follows the stream, once it has every node's snapshot."""
    replay = Replay()

    async def read() -> None:
        async with contextlib.aclosing(stream_of(cluster).lines(wanted)) as lines:
            async for line in lines:
                replay.add(line)

    async with asyncio.TaskGroup() as group:
        task = group.create_task(read())
        await replay.until(lambda: replay.ring and all(map(replay.status, replay.ring)))
        yield replay
        task.cancel()
