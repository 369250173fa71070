"""Calls the code of a network's file, which may print or never return."""

from __future__ import annotations

import contextlib
import itertools
import math
import os
import sys
import traceback
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.cpu_limit import CpuLimitError, call_with_cpu_limit
from podwire.emulator.base.error_location import place_in
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType


# Shortest paths over the largest graph take milliseconds, so such a call is probably endless.
SLOW_CALL_CPU_S: Final = 3.0
# For one method, one timer or the file's top level.  Only the user knows whether a call will end.
DEFAULT_LIMIT_S: Final = 20.0
LIMIT_VARIABLE: Final = "PODWIRE_PROTOCOL_CPU_SECONDS"


class EndlessLoopError(UsageError):
    """The user's code was interrupted; the traceback has its line."""


def call_user_code[T](function: Callable[[], T], cpu_s: float | None = None) -> T:
    """Call a function with a limit on its CPU time, by default the user's; this can raise anything.

    It prints to standard error, because standard output has the command's result, such as JSON.
    """
    chosen_s = _chosen_limit_s()
    limit_s = cpu_s or chosen_s or DEFAULT_LIMIT_S
    # A user who sets the limit expects long calls.
    should_warn = chosen_s is None

    def warn_if_slow(used_s: float, frame: FrameType | None) -> None:
        nonlocal should_warn
        if should_warn and used_s > SLOW_CALL_CPU_S:
            should_warn = False
            _warn(frame)

    try:
        with contextlib.redirect_stdout(sys.stderr):
            return call_with_cpu_limit(limit_s, function, on_tick=warn_if_slow)
    except CpuLimitError as error:
        raise EndlessLoopError(
            f"this code was still running after {limit_s:g} s of CPU time; look for an endless "
            f"loop, or allow more time with {LIMIT_VARIABLE}"
        ).with_traceback(error.__traceback__) from None


def _chosen_limit_s() -> float | None:
    if not (text := os.environ.get(LIMIT_VARIABLE)):
        return None
    if not text.replace(".", "", 1).isdecimal():
        raise UsageError(
            f"{LIMIT_VARIABLE} must be a number of seconds, or 0 for no limit, got {text!r}"
        )
    return float(text) or math.inf


def _warn(frame: FrameType | None) -> None:
    called = itertools.takewhile(
        lambda each: each[0].f_code is not call_user_code.__code__, traceback.walk_stack(frame)
    )
    warning = (
        f"podwire: warning: {place_in(reversed([*called]))}: this code has run for "
        f"{SLOW_CALL_CPU_S:g} s of CPU time, and fails as an endless loop after "
        f"{DEFAULT_LIMIT_S:g} s; {LIMIT_VARIABLE} changes that limit\n"
    )
    # The signal may have interrupted a write to sys.stderr, which is not reentrant.
    with contextlib.suppress(OSError):
        os.write(2, os.fsencode(warning))
