"""Skips the ``finally`` and ``except`` blocks of crashed code, which unwinds to release its locks.

A trace function raises an exception at each line of the code under test, except where a ``with``
statement exits.  Libraries clean up as usual.
"""

from __future__ import annotations

import dis
import functools
import sys
import traceback
import weakref
from typing import Any, Final

from podwire.emulator.testing.instances.errors import is_users
from podwire.emulator.testing.instances.instance import CURRENT, Killed
from podwire.emulator.testing.patches.installer import assign

# Libraries and the garbage collector call these, and must be able to continue.
HARMLESS: Final = ("__del__", "__eq__", "__hash__", "__repr__")


def call_without_cleanup(callback: Any, *args: Any) -> None:
    """Run a callback of a dead instance."""
    previous = sys.gettrace()
    sys.settrace(_on_call)
    try:
        callback(*args)
    finally:
        sys.settrace(previous)


def killed_thread() -> Killed:
    """Return the exception that ends the calling thread of a dead instance."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        _trace(frame)
    return Killed()


def _trace(frame: Any) -> None:
    if tracer := _on_call(frame):
        sys.settrace(_on_call)
        assign("types.FrameType: f_trace", frame, tracer)


def _on_call(frame: Any, *_: object) -> Any:
    instance, code = CURRENT.get(), frame.f_code
    is_crashed = instance is not None and instance.has_crashed and is_users(code.co_filename)
    return functools.partial(_on_event) if is_crashed and code.co_name not in HARMLESS else None


def _releases_later(frame: Any) -> bool:
    """A lock that only ``finally`` releases would otherwise block the next instance forever."""
    return "release" in frame.f_code.co_names and any(
        each.argval == "release" and each.positions and each.positions.lineno >= frame.f_lineno
        for each in dis.get_instructions(frame.f_code)
    )


def _on_event(frame: Any, event: str, _: object) -> None:
    following = frame.f_code.co_code[frame.f_lasti : frame.f_lasti + 4 : 2]
    is_exit = dis.opmap["WITH_EXCEPT_START"] in following
    if event == "line" and not is_exit and not _releases_later(frame):
        # Python removes a trace function that raises, but outer blocks must be skipped too.
        weakref.finalize(frame.f_trace, _trace, frame)
        raise GeneratorExit if isinstance(sys.exception(), GeneratorExit) else Killed
