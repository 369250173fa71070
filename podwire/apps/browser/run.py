"""The cluster of a lesson or of the playground, as a function of its input log.

Everything that can change the cluster is an ``Input``, which takes effect at a whole millisecond
and is recorded.  A replay passes the same inputs at the same times, and arrives at the same state.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import random
import traceback
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, Protocol

from podwire.apps.browser.core.cpu_budget import CpuBudget
from podwire.apps.browser.core.input_log import Input, Kind, Moment
from podwire.apps.browser.core.recorder import Recorder
from podwire.apps.browser.map_requests import MapRequests
from podwire.apps.browser.origin import cluster_of
from podwire.apps.learn.attempt import Attempt
from podwire.apps.learn.exercise import Exercise
from podwire.cli.virtual_shell.login import run_shells
from podwire.cli.virtual_shell.terminal import Display, Terminal
from podwire.cluster.client.status import machines_of
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.net.sim.world import EPOCH_S, World
from podwire.emulator.userland.permission_checks import checking_permissions
from podwire.emulator.userland.shell.context import END_OF_INPUT
from podwire.testing.backends.virtual import Simulated
from podwire.testing.watches import until_served

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Generator

    from podwire.apps.browser.core.input_log import InputLog
    from podwire.apps.browser.map_requests import Respond
    from podwire.apps.browser.pacing import Pacer
    from podwire.apps.learn.lesson import Lesson

SKIP_S: Final = 60.0
HURRIED_MAP_INTERVAL_S: Final = 20.0
GREETING: Final = """This is a shell on {nodes[0]}, one of {count} nodes with {network}. Try:
  kubectl create deployment web --image=nginx --replicas=3
  kubectl get pods -o wide
  ip route
  podwire --help

"""


class Audience(Protocol):
    """Whoever watches a run; nothing that it does may change the simulation."""

    def send(self, kind: str, **fields: object) -> None:
        """Receive an event, which is one of the messages that ``session`` lists."""

    def display(self, terminal: int) -> Display:
        """Return the display of a terminal that is being opened."""

    def applying(self, entry: Input, *, is_new: bool) -> None:
        """Notice an input just before it takes effect; ``is_new`` if the log has grown by it."""

    def applied(self, entry: Input) -> None:
        """Notice that an input has taken effect."""


class Run:
    """Starts a log's cluster, replays its inputs, and then takes new ones."""

    # Once the cluster is ready.
    machines: Simulated
    map: MapRequests
    _group: asyncio.TaskGroup

    def __init__(
        self, pacer: Pacer, log: InputLog, lesson: Lesson | None, audience: Audience, *, edits: bool
    ) -> None:
        """``edits`` is whether the audience has an editor."""
        self.recorder = Recorder(log)
        self.terminals: dict[int, Terminal] = {}
        self._pacer, self._log, self._lesson = pacer, log, lesson
        self._audience, self._has_editor = audience, edits
        self._world = World(pacer.loop, log.origin.seed)
        self._ready_at: float | None = None
        self._attempt: Attempt | None = None
        # Names the fresh pods of checks.
        self._names = random.Random(log.origin.seed)
        # The times of the last input that was scheduled, and of the last that took effect.
        self._scheduled_ms = self._applied_ms = 0
        self._unapplied = 0
        # The shells by their terminal, and the check, skip and capture in progress by their kind.
        self._tasks: dict[int | Kind, asyncio.Task[None]] = {}
        self._editor_lock = asyncio.Lock()
        # The result of the latest editor: the saved text, or None if the user cancels.
        self._edited: asyncio.Future[str | None] | None = None
        with checking_permissions(log.origin.is_enforcing):
            self._main = pacer.loop.create_task(self._run(), name="run")

    @property
    def elapsed_ms(self) -> int | None:
        """The cluster's time since it became ready; None before that."""
        if self._ready_at is None:
            return None
        return max(math.floor((self._pacer.present_s - self._ready_at) * 1000), self._applied_ms)

    @property
    def has_replayed(self) -> bool:
        """Whether the cluster is ready, and has passed the end of the log that it began with."""
        elapsed_ms = self.elapsed_ms
        return elapsed_ms is not None and elapsed_ms > self._log.end.at_ms and not self._unapplied

    @property
    def is_capturing(self) -> bool:
        """Whether the map has begun a capture, and not ended it; there is at most one."""
        return Kind.CAPTURE in self._tasks

    def submit(self, entry: Input, respond: Respond | None = None) -> None:
        """Apply an input as soon as possible; ``respond`` gets the response to a map request."""
        assert self.elapsed_ms is not None, "the cluster is not ready"
        at_ms = max(self.elapsed_ms + 1, self._scheduled_ms)
        if self._loop_time(at_ms) <= self._pacer.present_s:  # by a rounding error
            at_ms += 1
        self._schedule(replace(entry, moment=Moment(at_ms)), respond)

    async def verdict(self) -> dict[str, Any]:
        """Check the lesson as far as its goals are met; return the fields of ``checked``."""
        assert self._attempt is not None, "the playground has no checks"
        with self._pacer.hurry(), checking_permissions(self._log.origin.is_enforcing):
            if checking := self._tasks.get(Kind.CHECK):
                await asyncio.wait([checking])
            return await self._attempt.verdict()

    def close(self) -> None:
        """Stop the cluster and close its loop."""
        self._pacer.cancel(self._main)
        self._pacer.close()

    async def _run(self) -> None:
        try:
            async with contextlib.AsyncExitStack() as stack:
                with self._pacer.hurry():
                    await self._prepare(stack)
                async with asyncio.TaskGroup() as self._group:
                    self._group.create_task(self.map.run(), name="run.map")
                    self._begin()
        except Exception as error:
            self._audience.send("failed", text=describe_error(error))

    async def _prepare(self, stack: contextlib.AsyncExitStack) -> None:
        lesson = self._lesson
        steps = iter(range(total := 3 if lesson else 1))

        def report(what: str) -> None:
            self._audience.send("progress", text=what, done=next(steps), total=total)

        report("Starting the cluster")
        # A map would make nodes leave the shortcut, which a replay, without one, cannot repeat.
        machines = Simulated(cluster_of(self._log.origin, lesson), has_shortcut=False)
        self.machines = machines
        await machines.start()
        stack.push_async_callback(machines.stop)
        self._pacer.budget = CpuBudget(len(machines_of(machines.initial_status)))
        api = await stack.enter_async_context(machines.client())
        if lesson:
            self._attempt = Attempt(Exercise(lesson, machines, api, self._names))
            await self._attempt.prepare(report)
        else:
            await until_served(api, machines, "kube-system", "kube-dns")
        self.map = MapRequests(machines, api, lambda: EPOCH_S + self._pacer.present_s)

    def _begin(self) -> None:
        """Open the first terminal, and schedule the log's inputs."""
        self._ready_at = self._pacer.loop.time()
        self._open_terminal(0)
        if not self._lesson:
            nodes, network = self.machines.nodes, self._log.origin.network
            greeting = GREETING.format(nodes=nodes, count=len(nodes), network=network)
            self.terminals[0].write(greeting.encode())
        for entry in self._log.inputs:
            self._schedule(entry, None)
        # The last millisecond of a log is complete only when the next one has begun.
        self._pacer.run_to(self._loop_time(self._log.end.at_ms + 2))

    def _loop_time(self, at_ms: int) -> float:
        assert self._ready_at is not None
        return self._ready_at + at_ms / 1000

    def _schedule(self, entry: Input, respond: Respond | None) -> None:
        self._scheduled_ms = entry.moment.at_ms
        self._unapplied += 1

        def apply() -> None:
            with checking_permissions(self._log.origin.is_enforcing):
                self._apply(entry, respond)

        self._pacer.call_at(self._loop_time(entry.moment.at_ms), apply)

    def _apply(self, entry: Input, respond: Respond | None) -> None:
        self._applied_ms = entry.moment.at_ms
        self._unapplied -= 1
        recorded = self.recorder.add_input(entry)
        self._audience.applying(recorded or entry, is_new=recorded is not None)
        match entry.kind:
            case Kind.OPEN:
                self._open_terminal(entry.terminal)
            case Kind.CLOSE:
                self._close_terminal(entry.terminal)
            case Kind.SAVE | Kind.CANCEL:
                if self._edited and not self._edited.done():
                    self._edited.set_result(entry.text if entry.kind is Kind.SAVE else None)
            case Kind.ACTION | Kind.PROBE:
                self._group.create_task(self.map.perform(entry, respond), name="run.map.input")
            case Kind.CAPTURE:
                self._begin_capture(entry, respond)
            case Kind.END_OF_CAPTURE:
                self._end_capture()
            case Kind.CHECK:
                self._start(Kind.CHECK, self._check)
            case Kind.SKIP:
                self._start(Kind.SKIP, self._skip)
            case Kind.HINT | Kind.SOLUTION:
                self._audience.send("revealed", what=entry.kind.value)
            case _ if entry.terminal in self.terminals:
                deliver(entry, self.terminals[entry.terminal])
        self._audience.applied(entry)

    def _start(self, key: int | Kind, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run ``work``, unless it is running already."""
        if key not in self._tasks or self._tasks[key].done():
            self._tasks[key] = self._group.create_task(work(), name=f"run.{key}")

    def _begin_capture(self, entry: Input, respond: Respond | None) -> None:
        self._end_capture()
        self._start(Kind.CAPTURE, lambda: self.map.capture(entry, respond))
        # Also in a replay, because the CPU budget counts callbacks.
        self._tasks[Kind.CAPTURE].add_done_callback(lambda _: respond and respond("end"))

    def _end_capture(self) -> None:
        if self.is_capturing:
            self._tasks.pop(Kind.CAPTURE).cancel()

    def _open_terminal(self, number: int) -> None:
        if number in self.terminals:
            return
        display = _RecordedDisplay(self._audience.display(number), self.recorder)
        self.terminals[number] = terminal = Terminal(display)
        self._start(
            number, lambda: run_shells(self.machines, terminal, self._edit, self.map.live.refresh)
        )

    def _close_terminal(self, number: int) -> None:
        if number and number in self.terminals:
            del self.terminals[number]
            self._tasks.pop(number).cancel()
            self._audience.send("closed", terminal=number)

    @contextlib.contextmanager
    def _fast_forward(self) -> Generator[None]:
        with self._pacer.hurry(), self.map.live.fast_forward(HURRIED_MAP_INTERVAL_S):
            yield

    async def _check(self) -> None:
        # A learner cannot know the time in advance, and so cannot prepare for the fresh pods.
        self._names.seed(f"{self._log.origin.seed}/{self._applied_ms}")
        try:
            if self._attempt is None:
                raise UsageError("the playground has no checks; choose a lesson")
            with self._fast_forward():
                fields = await self._attempt.check()
        except Exception as error:
            fields = {"solved": False, "text": describe_error(error)}
        self.recorder.add_output(json.dumps(fields))
        self._audience.send("checked", **fields)

    async def _skip(self) -> None:
        with self._fast_forward():
            await asyncio.sleep(SKIP_S)
        self._audience.send("skipped")

    async def _edit(self, program: str, name: str, data: bytes | None) -> bytes | None:
        """See ``ShellContext.edit``."""
        if not self._has_editor:
            raise UsageError(
                "this page has no editor; use 'kubectl patch', or save the object with 'kubectl "
                "get -o yaml', change the file with 'sed -i', and apply it"
            )
        async with self._editor_lock:
            self._edited = self._pacer.loop.create_future()
            self._audience.send("edit", name=name, text=(data or b"").decode(errors="replace"))
            try:
                edited = await self._edited
            finally:
                self._audience.send("edited")
        return None if edited is None else edited.encode(errors="replace")


class _RecordedDisplay(Display):
    """A ``Display`` that also gives its output to a recorder."""

    def __init__(self, display: Display, recorder: Recorder) -> None:
        self._display, self._recorder = display, recorder

    def print(self, text: str) -> None:
        self._recorder.add_output(text)
        self._display.print(text)

    def print_report(self, text: str) -> None:
        self._recorder.add_output(text)
        self._display.print_report(text)

    def echo(self, line: str) -> None:
        self._display.echo(line)

    def abandon_line(self) -> None:
        self._display.abandon_line()

    def prompted(self) -> None:
        self._display.prompted()


def describe_error(error: BaseException) -> str:
    """Return the text of an error for the user; that of a bug also goes to standard error."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, PodwireError):
        return str(error)
    traceback.print_exception(error)
    return f"internal error ({error!r}); the browser's console has the details"


def deliver(entry: Input, terminal: Terminal) -> None:
    """Pass a line, Ctrl-C or Ctrl-D to a terminal."""
    if entry.kind is Kind.INTERRUPT:
        terminal.send_interrupt()
    else:
        terminal.enter(END_OF_INPUT if entry.kind is Kind.END_OF_INPUT else entry.text)
