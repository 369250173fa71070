"""Connects the page to a run: its messages become inputs, and the run's events become messages."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.browser.console import Console
from podwire.apps.browser.core.input_log import MAX_TERMINALS, Input, InputLog, Kind, can_undo
from podwire.apps.browser.core.log_format import (
    input_to_json,
    log_from_json,
    log_to_json,
    moment_to_json,
)
from podwire.apps.browser.core.recorder import clock_text
from podwire.apps.browser.map_requests import input_of
from podwire.apps.browser.origin import current_origin, lesson_of
from podwire.apps.browser.run import Run
from podwire.cli.virtual_shell.login import KUBECONFIG
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from podwire.apps.browser.completion import Completion
    from podwire.apps.browser.core.input_log import Digest
    from podwire.apps.browser.pacing import Pacer

# The map's open streams; the page has a few.
MAX_STREAMS: Final = 64
# Messages of the page during the start; it sends none, apart from its terminals' sizes.
MAX_EARLY_MESSAGES: Final = 1000
_KEYS: Final = frozenset((Kind.COMMAND, Kind.LINE, Kind.INTERRUPT, Kind.END_OF_INPUT))


class Workspace:
    """Everything that a ``start`` message creates; ``send(type, **fields)`` reaches the page."""

    def __init__(self, pacer: Pacer, send: Callable[..., None], start: dict[str, Any]) -> None:
        """Raise UsageError for an invalid lesson or log."""
        self.pacer, self._send = pacer, send
        self.is_ready = False
        self._origin = current_origin(
            lesson=start["name"] if "lesson" in start else "",
            source=start.get("lesson", ""),
            network=start.get("network", ""),
            seed=start.get("seed", 0),
        )
        self._log = self._read_log(start) if "log" in start else InputLog(self._origin)
        lesson = lesson_of(self._log.origin, start["lesson"]) if "lesson" in start else None
        self._consoles: dict[int, Console] = {}
        self._columns = 80
        self._streams: dict[int, asyncio.Task[None]] = {}
        # The ID of the request for packets.
        self._capture_id: int | None = None
        # What the page has sent before the cluster is ready.
        self._early: list[dict[str, Any]] = []
        # The events of the replay or of the current slice; each is the effect of an input.
        self._held: list[tuple[str, dict[str, object]]] = []
        # Whether the replay has differed, and the user has not asked for a new check since.
        self._doubts_checks = False
        self._reported_seconds: int | None = None
        self._reported_output: Digest | None = None
        self._reported_waiting = 0
        self._reported_lines: dict[int, str] = {}
        self._run = Run(pacer, self._log, lesson, self, edits=bool(start.get("edits")))

    def _read_log(self, start: dict[str, Any]) -> InputLog:
        log = log_from_json(start["log"])
        if (log.origin.lesson, log.origin.network) != (self._origin.lesson, self._origin.network):
            recorded = log.origin.lesson or f"playground/{log.origin.network}"
            raise UsageError(f"the session belongs to {recorded!r}; open it there")
        return log.undone() if start.get("undo") else log

    def close(self) -> None:
        """Stop the cluster and close its loop."""
        self.is_ready = False
        self._run.close()

    # From the run

    def send(self, kind: str, **fields: object) -> None:
        """See ``Audience``."""
        if kind == "closed":
            del self._consoles[int(str(fields["terminal"]))]
        if kind in ("progress", "failed"):
            self._send(kind, **fields)
        else:
            self._held.append((kind, fields))

    def display(self, terminal: int) -> Console:
        """See ``Audience``."""

        def prompt() -> str | None:
            opened = self._run.terminals.get(terminal)
            return opened.prompt if opened else None

        def submit(kind: Kind, text: str) -> None:
            self._run.submit(Input(kind, text, terminal))

        self._consoles[terminal] = console = Console(
            prompt, submit, functools.partial(self._complete, terminal)
        )
        console.resize(self._columns)
        if terminal:
            self.send("opened", terminal=terminal)
        return console

    def _complete(self, terminal: int, text: str) -> Completion:
        from podwire.apps.browser.completion import complete
        from podwire.apps.browser.completion.sources import PageSources

        context = self._run.terminals[terminal].context
        shell = context.console.at_prompt if context and context.console else None
        return complete(text, PageSources(lambda: shell, self._run.machines, f"/{KUBECONFIG}"))

    def applying(self, entry: Input, *, is_new: bool) -> None:
        """See ``Audience``."""
        if self.is_ready and entry.kind is Kind.CHECK:
            self._doubts_checks = False
        if is_new:
            self._reported_output = None
            self._send("recorded", input=input_to_json(entry), canUndo=can_undo(entry))
        elif self.is_ready:
            self._send("unrecorded")

    def applied(self, entry: Input) -> None:
        """See ``Audience``."""
        if self.is_ready and entry.kind in _KEYS and entry.terminal in self._consoles:
            self._consoles[entry.terminal].delivered()

    # To the page

    def report(self) -> None:
        """Send the progress of a replay, or the clock and the events; call this after each slice.

        Events follow the log's new end, so a link or a file has all that the page shows.
        """
        if (elapsed_ms := self._run.elapsed_ms) is None:
            return
        if not self.is_ready and self._run.has_replayed:
            self._finish_replay(elapsed_ms)
        seconds = elapsed_ms // 1000
        is_new_second, self._reported_seconds = seconds != self._reported_seconds, seconds
        if self.is_ready:
            end = self._run.recorder.end(elapsed_ms)
            if is_new_second:
                self._send("clock", seconds=seconds)
            if is_new_second or end.output != self._reported_output:
                self._reported_output = end.output
                self._send("end-of-log", end=moment_to_json(end))
            self._report_typing()
            events, self._held = self._held, []
            for kind, fields in events:
                if kind == "checked" and self._doubts_checks:
                    fields["hasDiverged"] = True
                self._send(kind, **fields)
        elif is_new_second and (total_ms := self._log.end.at_ms):
            text = f"Replaying {clock_text(elapsed_ms)} of {clock_text(total_ms)}"
            self._send("progress", text=text, done=elapsed_ms, total=total_ms)

    def _report_typing(self) -> None:
        """Send the changes of what is on its way to the shells, and thus not in the log."""
        waiting = sum(len(console.offered) for console in self._consoles.values())
        if waiting != self._reported_waiting:
            self._reported_waiting = waiting
            self._send("waiting", count=waiting)
        lines = {number: console.line for number, console in self._consoles.items() if console.line}
        if lines != self._reported_lines:
            self._reported_lines = lines
            self._send("typing", lines=lines)

    def take_output(self) -> list[tuple[int, str]]:
        """Return the text that the page has not received yet, with its terminal."""
        outputs = [(number, each.take_output()) for number, each in self._consoles.items()]
        return [(number, data) for number, data in outputs if data]

    def _finish_replay(self, elapsed_ms: int) -> None:
        recorder = self._run.recorder
        recorder.finish_replay()
        log = recorder.log(elapsed_ms)
        self.is_ready, self._reported_seconds = True, None
        self._send("ready")
        self._send("log", log=log_to_json(log), canUndo=any(map(can_undo, log.inputs)))
        if divergence := recorder.divergence(self._origin):
            self._doubts_checks = True
            self._send("diverged", text=divergence)
        if self._run.is_capturing:  # for a page that is gone
            self._run.submit(Input(Kind.END_OF_CAPTURE))
        for message in self._early:
            self.receive(message)
        self._early = []

    # From the page

    def receive(self, message: dict[str, Any]) -> None:
        """Handle a message; before the cluster is ready, keep it for then."""
        if not self.is_ready and message["type"] != "resize":
            if len(self._early) >= MAX_EARLY_MESSAGES:
                raise UsageError(f"more than {MAX_EARLY_MESSAGES} messages during the start")
            self._early.append(message)
            return
        match message["type"]:
            case "input":
                if console := self._consoles.get(message.get("terminal", 0)):
                    console.type(message["data"])
            case "offer":
                if console := self._consoles.get(message["terminal"]):
                    console.offer(message["text"])
            case "resize":
                self._columns = message["columns"]
                for console in self._consoles.values():
                    console.resize(self._columns)
            case "open" | "close" if 0 < message["terminal"] < MAX_TERMINALS:
                self._run.submit(Input(Kind(message["type"]), terminal=message["terminal"]))
            case "check" | "skip":
                self._run.submit(Input(Kind(message["type"])))
            case "reveal" if message["what"] in (Kind.HINT, Kind.SOLUTION):
                self._run.submit(Input(Kind(message["what"])))
            case "edited":
                text = message["text"]
                self._run.submit(Input(Kind.CANCEL) if text is None else Input(Kind.SAVE, text))
            case "request":
                self._request(message)
            case "cancel" if message["id"] == self._capture_id:
                self._run.submit(Input(Kind.END_OF_CAPTURE))
            case "cancel":
                if stream := self._streams.get(message["id"]):
                    stream.cancel()
            case "resume":
                pass  # any message ends a pause
            case _:
                raise UsageError(f"invalid message {message!r}")

    def _request(self, message: dict[str, Any]) -> None:
        """Serve a request of the map: one that changes the cluster is an input."""
        number = message["id"]
        send = functools.partial(self._send, id=number)
        if entry := input_of(message):
            if entry.kind is Kind.CAPTURE:
                self._capture_id = number
            self._run.submit(entry, send)
            return
        if len(self._streams) >= MAX_STREAMS:
            send("response", status=429)
            send("end")
            return

        def finish(_: object) -> None:
            del self._streams[number]
            send("end")

        serving = self._run.map.serve(message, send)
        self._streams[number] = self.pacer.observer.create_task(serving, name="map.request")
        self._streams[number].add_done_callback(finish)
