"""Handles the page's messages, which are JSON objects with a ``type``.

From the page: ``start`` {name, lesson | network, edits?}, ``input`` {data}, ``resize`` {columns},
``check``, ``skip``, ``request`` {id, method, path, body}, ``cancel`` {id} and ``edited`` {text}.

To the page: ``progress`` {text, done, total}, then ``ready`` or ``failed`` {text}; ``output``
{data}, ``checked`` {solved, text}, ``skipped``, ``clock`` {seconds}, ``edit`` {name, text}, and for
a request ``response`` {id, status}, ``chunk`` {id, data} and ``end`` {id}.
"""

from __future__ import annotations

import gc
import json
import math
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.browser.pacing import Pacer
from podwire.emulator.browser.workspace import Workspace
from podwire.emulator.net.aio.stack_http import forget_applications

if TYPE_CHECKING:
    from collections.abc import Callable

# Timers run in batches, which are shorter for a while after the user has done something.
IDLE_BATCH_S: Final = 0.2
ACTIVE_BATCH_S: Final = 0.01
ACTIVE_S: Final = 2.0
# Leaves the page responsive during 'yes'.
OUTPUT_CHARS_PER_S: Final = 200_000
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
        self._has_updates = False
        self._active_at = self._next_output_at = -math.inf
        self._seconds: int | None = None

    def receive(self, text: str) -> None:
        """Accept a message, which takes effect in the next slice."""
        message = json.loads(text)
        if message["type"] == "start":
            self.close()
            self._workspace = Workspace(Pacer(self._stopwatch), self._send, message)
            message = self._size
        elif message["type"] == "resize":
            self._size = message
        if self._workspace is not None:
            self._workspace.receive(message)
            self._has_updates = True

    def advance(self, now_s: float) -> float:
        """Run a short slice; return the seconds until the next call."""
        if (workspace := self._workspace) is None:
            return MAX_DELAY_S
        if self._has_updates:
            self._has_updates, self._active_at = False, now_s
        idle_s = now_s - self._active_at
        if delay_s := workspace.pacer.advance(now_s):
            delay_s = max(delay_s, IDLE_BATCH_S if idle_s > ACTIVE_S else ACTIVE_BATCH_S)
        if workspace.seconds != self._seconds and workspace.seconds is not None:
            self._send("clock", seconds=workspace.seconds)
        self._seconds = workspace.seconds
        if self._seconds is None:
            return min(delay_s, MAX_DELAY_S)
        if now_s >= self._next_output_at and (data := workspace.terminal.take_output()):
            self._send("output", data=data)
            self._next_output_at = now_s + min(len(data) / OUTPUT_CHARS_PER_S, MAX_DELAY_S)
        wait_s = self._next_output_at - now_s
        return min(delay_s, wait_s if wait_s > 0 else MAX_DELAY_S)

    def close(self) -> None:
        """Stop the cluster, and release its memory and files."""
        if self._workspace is not None:
            self._workspace.close()
            self._workspace = self._seconds = None
            forget_applications()
            gc.collect()

    def _send(self, kind: str, **fields: object) -> None:
        self._post(json.dumps({"type": kind, **fields}))
