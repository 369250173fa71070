"""Ends a loop of served code that blocks the event loop and ignores every rejection.

Nothing else can run meanwhile, not even a timeout.  As in ``thread_exit``, a trace function raises
the error before every instruction, but only until it has left the function that retries.  Its
callers get an ordinary exception.
"""

from __future__ import annotations

import functools
import inspect
import itertools
import sys
import traceback
from typing import TYPE_CHECKING, Final

from podwire.testing.patches.installer import assign

if TYPE_CHECKING:
    from types import FrameType

# How many errors in a row a function may ignore without returning to the event loop.
MAX_IGNORED: Final = 10
_CAN_SUSPEND: Final = inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR


class RetryLimit:
    """Counts the errors that one instance ignores on the event loop's thread."""

    def __init__(self) -> None:
        self._last: Exception | None = None
        self._ignored = 0

    def enforce(self, error: Exception) -> Exception:
        """Return the error for the caller to raise; at the limit, a retry loop cannot catch it."""
        frames = _frames_of_retry(self._last) if self._last else []
        self._last, self._ignored = error, self._ignored + 1 if frames else 0
        if self._ignored >= MAX_IGNORED:
            self._last = None
            _Unwinding(error, frames).begin()
        return error


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _frames_of_retry(earlier: Exception) -> list[FrameType]:
    """Return the program's frames up to the one that has run ever since an error was caught."""
    if earlier.__traceback__ is None:
        return []
    catchers = {frame for frame, _ in traceback.walk_stack(earlier.__traceback__.tb_frame)}
    stack = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
    frames = []
    for frame in itertools.takewhile(_blocks_event_loop, stack):
        if _package(frame) != "podwire":
            frames.append(frame)
            if frame in catchers:
                return frames
    return []


def _blocks_event_loop(frame: FrameType) -> bool:
    return not frame.f_code.co_flags & _CAN_SUSPEND and _package(frame) != "asyncio"


class _Unwinding:
    """Raises an error in some frames, the innermost first, until the last one has ended."""

    def __init__(self, error: Exception, frames: list[FrameType]) -> None:
        self._error, self._frames = error, frames
        self._previous_tracer = sys.gettrace()

    def begin(self) -> None:
        for frame in self._frames:
            self.trace(frame)

    def trace(self, frame: FrameType) -> None:
        if frame in self._frames:
            assign("types.FrameType: f_trace", frame, _Tracer(self._on_event, self, frame))
            assign("types.FrameType: f_trace_opcodes", frame, True)
            sys.settrace(lambda *_: None)

    def _on_event(
        self, _self: object, _same: object, frame: FrameType, event: str, _: object
    ) -> None:
        # An instruction without a line only cleans up, and pytest cannot show it in a traceback.
        if event in ("line", "opcode") and frame.f_lineno is not None:
            raise self._error
        if event == "return":
            self._frames.remove(frame)
            if not self._frames:
                sys.settrace(self._previous_tracer)


class _Tracer(functools.partial[None]):
    """Python drops a trace function that has raised; this one then installs its successor."""

    def __del__(self) -> None:
        unwinding, frame = self.args
        unwinding.trace(frame)
