"""Handles the page's messages, which are JSON objects with a ``type``.

From the page:

- ``start`` {name and lesson, or network; optionally log, undo, seed and edits}
- ``input`` {data, terminal}, ``resize`` {columns}, ``open`` and ``close`` {terminal}
- ``offer`` {text, terminal} for a clicked command
- ``check``, ``skip``, ``reveal`` {what}, ``edited`` {text} and ``resume``
- for the map, ``request`` {id, method, path, body} and ``cancel`` {id}

To the page:

- ``progress`` {text, done, total}, then ``ready`` or ``failed`` {text}
- the input log: ``log`` {log, canUndo}, then ``recorded`` {input, canUndo}, ``end-of-log`` {end},
  ``unrecorded`` if it is full, and ``diverged`` {text} if its replay differed
- ``output`` {data, terminal}, ``opened`` and ``closed`` {terminal}
- ``typing`` {lines}, the text of each terminal that has not been entered yet
- ``waiting`` {count}, the clicked commands that have not been typed yet
- ``clock`` {seconds}, ``paused`` {isPaused}, ``skipped``, ``revealed`` {what}, ``edit``
  {name, text} and ``edited``
- ``checked`` {solved, text, step}, with ``hasDiverged`` for a check of a replay that differed
- for a request, ``response`` {id, status}, ``chunk`` {id, data} and ``end`` {id}
"""

from __future__ import annotations

import gc
import json
import math
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.browser.pacing import Pacer
from podwire.apps.browser.workspace import Workspace
from podwire.cli.virtual_shell.terminal import OUTPUT_CHARS_PER_S
from podwire.emulator.base.commands import advising_in_browser
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.aio.stack_http import forget_applications

if TYPE_CHECKING:
    from collections.abc import Callable

# Timers run in batches, which are shorter for a while after the user has done something.
IDLE_BATCH_S: Final = 0.2
ACTIVE_BATCH_S: Final = 0.01
ACTIVE_S: Final = 2.0
# A tab that nobody uses stops its cluster, because a reload has to replay all of its time.
PAUSE_AFTER_S: Final = 900.0
MAX_DELAY_S: Final = 1.0


class Session:
    """One page's cluster; the worker calls ``advance`` after each message and after each delay."""

    def __init__(
        self, post: Callable[[str], object], stopwatch: Callable[[], float] = time.perf_counter
    ) -> None:
        """``post`` sends a message to the page; ``stopwatch`` returns real seconds."""
        self._post, self._stopwatch = post, stopwatch
        self._workspace: Workspace | None = None
        self._size: dict[str, Any] = {"type": "resize", "columns": 80}
        self._has_updates = self._is_paused = False
        self._active_at = self._next_output_at = -math.inf

    @advising_in_browser()
    def receive(self, text: str) -> None:
        """Accept a message, which takes effect in the next slice."""
        message = json.loads(text)
        if message["type"] == "start":
            self._start(message)
            message = self._size
        elif message["type"] == "resize":
            self._size = message
        if self._workspace is not None:
            self._workspace.receive(message)
            self._has_updates = True

    @advising_in_browser()
    def advance(self, now_s: float) -> float:
        """Run a short slice; return the seconds until the next call."""
        if (workspace := self._workspace) is None:
            return MAX_DELAY_S
        if self._has_updates or not workspace.is_ready:
            self._has_updates, self._active_at = False, now_s
        idle_s = now_s - self._active_at
        if self._is_paused != (idle_s > PAUSE_AFTER_S):
            self._is_paused = not self._is_paused
            self._send("paused", isPaused=self._is_paused)
        if self._is_paused:
            return MAX_DELAY_S
        if delay_s := workspace.pacer.advance(now_s):
            delay_s = max(delay_s, IDLE_BATCH_S if idle_s > ACTIVE_S else ACTIVE_BATCH_S)
        workspace.report()
        if workspace.is_ready and now_s >= self._next_output_at:
            self._send_output(workspace, now_s)
        wait_s = self._next_output_at - now_s
        return min(delay_s, wait_s if wait_s > 0 else MAX_DELAY_S)

    def close(self) -> None:
        """Stop the cluster, and release its memory and files."""
        if self._workspace is not None:
            self._workspace.close()
            self._workspace = None
            forget_applications()
            gc.collect()

    def _start(self, message: dict[str, Any]) -> None:
        self.close()
        pacer = Pacer(self._stopwatch)
        try:
            self._workspace = Workspace(pacer, self._send, message)
        except PodwireError as error:
            pacer.close()
            self._send("failed", text=str(error))

    def _send_output(self, workspace: Workspace, now_s: float) -> None:
        """Send the terminals' text; much of it delays the next, also while the cluster hurries."""
        outputs = workspace.take_output()
        for terminal, data in outputs:
            self._send("output", data=data, terminal=terminal)
        if chars := sum(len(data) for _, data in outputs):
            self._next_output_at = now_s + min(chars / OUTPUT_CHARS_PER_S, MAX_DELAY_S)

    def _send(self, kind: str, **fields: object) -> None:
        self._post(json.dumps({"type": kind, **fields}))
