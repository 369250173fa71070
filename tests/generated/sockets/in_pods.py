"""Runs programs as served code, concurrently in one cluster, and compares each step with Linux."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final

import podwire
from tests.generated.sockets.differences import Difference
from tests.generated.sockets.pacing import Pacing
from tests.generated.sockets.peers import PORT, Peer, create_peer
from tests.generated.sockets.programs import PEERS, Program

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

MODES: Final = ("virtual", "real")
# How much later than on Linux an event may come.  Virtual time is not slowed by a busy host.
PATIENCE_S: Final = {"virtual": 0, "real": 15}
# More than the longest exchange that a step causes without an event, such as data, FIN and RST.
ROUND_TRIPS: Final = 4
POLL_S: Final = 0.1


def run(expected: Mapping[Program, list[list[str]]], mode: str) -> list[Difference | None]:
    """Return each program's first difference from the events that it has on Linux."""
    return podwire.run(functools.partial(_run, expected, mode), time=mode)


async def _run(expected: Mapping[Program, list[list[str]]], mode: str) -> list[Difference | None]:
    # Between two nodes, a flood would be split into thousands of packets.
    async with podwire.Cluster(nodes=1, time=mode) as cluster, contextlib.AsyncExitStack() as stack:
        pods = _Pods(cluster, mode)
        await pods.start(stack, len(expected))
        runs = (pods.compare(index, *each) for index, each in enumerate(expected.items()))
        return await asyncio.gather(*runs)


async def _echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while data := await reader.read(1):
            writer.write(data)


def _events(peers: Mapping[str, Peer]) -> list[str]:
    return [f"{name} {event}" for name, peer in peers.items() for event in peer.events()]


class _Pods:
    """A pair of pods for each program, and one that shows when the node has caught up."""

    def __init__(self, cluster: Any, mode: str) -> None:
        self._cluster = cluster
        self._mode = mode
        self._jobs: dict[str, asyncio.Queue[Callable[[], None]]] = defaultdict(asyncio.Queue)
        self._barriers: asyncio.Queue[asyncio.Event] = asyncio.Queue()

    async def start(self, stack: contextlib.AsyncExitStack, count: int) -> None:
        serve, enter = self._cluster.serve, stack.enter_async_context
        await enter(serve(_echo, name="echo", port=PORT))
        await enter(serve(self._release_barriers, name="barrier"))
        for name in PEERS:
            # A rejected call is an event, which is compared like all others.
            await enter(serve(self._work, name=name, replicas=count, may_fail=podwire.UsageError))

    async def _work(self) -> None:
        jobs = self._jobs[socket.gethostname()]
        while True:
            job = await jobs.get()
            job()

    async def _release_barriers(self) -> None:
        """Exchange messages over the programs' path, which a busy host delays just as much."""
        reader, writer = await asyncio.open_connection("echo", PORT)
        with contextlib.closing(writer):
            while True:
                waiting = [await self._barriers.get()]
                waiting += [self._barriers.get_nowait() for _ in range(self._barriers.qsize())]
                for _ in range(ROUND_TRIPS):
                    writer.write(b"?")
                    await reader.readexactly(1)
                for barrier in waiting:
                    barrier.set()

    async def _settle(self, peers: Mapping[str, Peer], expected: list[str], slack_s: float) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + max(PATIENCE_S[self._mode], slack_s)
        while _events(peers) != expected and loop.time() < deadline:
            await asyncio.sleep(POLL_S)
        self._barriers.put_nowait(barrier := asyncio.Event())
        await barrier.wait()

    async def compare(
        self, index: int, program: Program, outcome: list[list[str]]
    ) -> Difference | None:
        """Run a program until its first difference."""
        cluster, loop, pacing = self._cluster, asyncio.get_running_loop(), Pacing()
        pods = {name: f"{name}-{index}" for name in PEERS}
        peers = {}
        for name, other in zip(PEERS, reversed(PEERS), strict=True):
            status = (await cluster.get(f"pod/{pods[other]}"))["status"]
            peers[name] = create_peer(program, name, status["podIP"])
        async with contextlib.AsyncExitStack() as crashes, contextlib.AsyncExitStack() as cut:
            for number, (step, expected) in enumerate(zip(program.steps, outcome, strict=True)):
                if step.operation == "cut":
                    sides = (f"pod/{pod}" for pod in pods.values())
                    await cut.enter_async_context(cluster.cut(*sides, may_miss=True))
                elif step.operation == "heal":
                    await cut.aclose()
                elif step.operation == "crash":
                    await crashes.enter_async_context(cluster.crash(f"pod/{pods[step.actor]}"))
                else:
                    job = functools.partial(peers[step.actor].begin, step.operation, step.argument)
                    self._jobs[pods[step.actor]].put_nowait(job)
                await asyncio.sleep(pacing.wait_s(step, loop.time()))
                await self._settle(peers, expected, pacing.slack_s(step, loop.time()))
                if (events := _events(peers)) != expected:
                    prefix = program._replace(steps=program.steps[: number + 1])
                    return Difference(self._mode, prefix, expected, events)
                for peer in peers.values():
                    peer.clear_events()
        return None
