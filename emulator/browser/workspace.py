"""The cluster of a lesson or of the playground, with its terminal, checks and map."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import random
import traceback
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.browser.login import run_shells
from podwire.emulator.browser.map_requests import MapRequests
from podwire.emulator.browser.terminal import Terminal
from podwire.emulator.cluster.spec.cluster_file import load_spec
from podwire.emulator.learn import text
from podwire.emulator.learn.attempt import Attempt
from podwire.emulator.learn.exercise import Exercise
from podwire.emulator.learn.lesson import parse
from podwire.emulator.net.sim.world import World
from podwire.emulator.testing.backends.virtual import Simulated

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Generator

    from podwire.emulator.browser.pacing import Pacer

PLAYGROUND_NODES: Final = 3
SKIP_S: Final = 60.0
HURRIED_MAP_INTERVAL_S: Final = 20.0
# Checks, skips and requests in progress; the page has a few.
MAX_TASKS: Final = 64
GREETING: Final = """This is a shell on {nodes[0]}, one of {count} nodes with {network}. Try:
  kubectl create deployment web --image=nginx --replicas=3
  kubectl get pods -o wide
  ip route
  podwire --help

"""


class Workspace:
    """Everything that a ``start`` message creates; ``send(type, **fields)`` reaches the page."""

    _map: MapRequests  # once the cluster is ready

    def __init__(self, pacer: Pacer, send: Callable[..., None], start: dict[str, Any]) -> None:
        self.pacer, self.terminal = pacer, Terminal()
        self._send, self._start = send, start
        self._world = World(pacer.loop, seed=0)
        self._ready, self._ready_at = asyncio.Event(), 0.0
        self._attempt: Attempt | None = None
        self._tasks: dict[object, asyncio.Task[None]] = {}
        self._edited: asyncio.Future[str | None] | None = None
        self._main = pacer.loop.create_task(self._run(), name="workspace")

    @property
    def seconds(self) -> int | None:
        """The cluster's time since it became ready; None before that."""
        return int(self.pacer.loop.time() - self._ready_at) if self._ready.is_set() else None

    def receive(self, message: dict[str, Any]) -> None:
        """Handle a message when the loop runs next."""
        self.pacer.loop.call_soon(self._handle, message)

    def close(self) -> None:
        """Stop the cluster and close its loop."""
        for task in self._tasks.values():
            task.cancel()
        self.pacer.close(self._main)

    async def _run(self) -> None:
        try:
            async with contextlib.AsyncExitStack() as stack:
                with self.pacer.hurry():
                    machines = await self._prepare(stack)
                self._send("ready")
                self._ready_at = self.pacer.loop.time()
                self._ready.set()
                await run_shells(machines, self.terminal, self._edit, self._map.live.refresh)
        except Exception as error:
            self._send("failed", text=_describe(error))

    async def _prepare(self, stack: contextlib.AsyncExitStack) -> Simulated:
        start = self._start
        lesson = parse(start["lesson"], start["name"]) if "lesson" in start else None
        steps = iter(range(total := 3 if lesson else 1))

        def report(what: str) -> None:
            self._send("progress", text=what, done=next(steps), total=total)

        report("Starting the cluster")
        if lesson:
            spec = load_spec(lesson.cluster, name=text.DEFAULT_CLUSTER)
        else:
            spec = load_spec(None, nodes=PLAYGROUND_NODES, network=start["network"])
        machines = Simulated(spec)
        await machines.start()
        stack.push_async_callback(machines.stop)
        api = await stack.enter_async_context(machines.client())
        if lesson:
            self._attempt = Attempt(Exercise(lesson, machines, api, random.Random()))
            await self._attempt.prepare(report)
        else:
            nodes = machines.nodes
            greeting = GREETING.format(nodes=nodes, count=len(nodes), network=start["network"])
            self.terminal.write(greeting.encode())
        self._map = MapRequests(machines, api, self._world.clock.time)
        stack.push_async_callback(self._map.live.aclose)
        return machines

    def _handle(self, message: dict[str, Any]) -> None:
        match message["type"]:
            case "input":
                self.terminal.type(message["data"])
            case "resize":
                self.terminal.resize(message["columns"])
            case "check":
                self._spawn("check", self._check)
            case "skip":
                self._spawn("skip", self._skip)
            case "request":
                self._request(message)
            case "cancel":
                if task := self._tasks.get(("request", message["id"])):
                    task.cancel()
            case "edited":
                if self._edited and not self._edited.done():
                    self._edited.set_result(message["text"])
            case other:
                raise UsageError(f"unknown message type {other!r}")

    def _spawn(
        self, key: object, work: Callable[[], Coroutine[Any, Any, None]]
    ) -> asyncio.Task[None]:
        """Run ``work`` once the cluster is ready, unless it is running already."""

        async def run() -> None:
            await self._ready.wait()
            await work()

        if key not in self._tasks:
            self._tasks[key] = asyncio.create_task(run(), name="workspace.message")
            self._tasks[key].add_done_callback(lambda _: self._tasks.pop(key))
        return self._tasks[key]

    def _request(self, message: dict[str, Any]) -> None:
        send = functools.partial(self._send, id=message["id"])

        async def serve() -> None:
            if len(self._tasks) > MAX_TASKS:
                return send("response", status=429)
            return await self._map.serve(message, send)

        self._spawn(("request", message["id"]), serve).add_done_callback(lambda _: send("end"))

    @contextlib.contextmanager
    def _fast_forward(self) -> Generator[None]:
        with self.pacer.hurry(), self._map.live.fast_forward(HURRIED_MAP_INTERVAL_S):
            yield

    async def _check(self) -> None:
        try:
            if self._attempt is None:
                raise UsageError("the playground has no checks; choose a lesson")
            with self._fast_forward():
                fields = await self._attempt.check()
        except Exception as error:
            return self._send("checked", solved=False, text=_describe(error))
        return self._send("checked", **fields)

    async def _skip(self) -> None:
        with self._fast_forward():
            await asyncio.sleep(SKIP_S)
        self._send("skipped")

    async def _edit(self, program: str, name: str, data: bytes | None) -> bytes | None:
        """See ``ShellContext.edit``."""
        if not self._start.get("edits"):
            raise UsageError(
                "this page has no editor; use 'kubectl patch', or save the object with 'kubectl "
                "get -o yaml', change the file with 'sed -i', and apply it"
            )
        self._edited = self.pacer.loop.create_future()
        self._send("edit", name=name, text=(data or b"").decode(errors="replace"))
        edited = await self._edited
        return None if edited is None else edited.encode(errors="replace")


def _describe(error: Exception) -> str:
    if isinstance(error, PodwireError):
        return str(error)
    traceback.print_exception(error)
    return f"internal error ({error!r}); the browser's console has the details"
