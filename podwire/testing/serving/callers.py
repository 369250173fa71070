"""Finds out on whose behalf served code calls a function."""

from __future__ import annotations

import asyncio
import sys
import threading
import traceback
from typing import TYPE_CHECKING

from podwire.testing.instances.errors import is_users
from podwire.testing.instances.instance import CURRENT

if TYPE_CHECKING:
    from collections.abc import Iterable
    from types import FrameType

    from podwire.testing.instances.instance import Instance


def is_installed(filename: str) -> bool:
    """Return whether code belongs to a library, rather than to the user's files or script."""
    return filename.startswith("<frozen ") or not (filename.startswith("<") or is_users(filename))


def served_frames() -> list[FrameType]:
    """Return the frames from the caller of a patched function to the start of the served code."""
    return _served_part(frame for frame, _ in traceback.walk_stack(sys._getframe()))


def awaiting_frames(instance: Instance) -> list[FrameType]:
    """In a thread, return the frames of the instance's tasks that are in ``asyncio.to_thread``."""
    if threading.get_ident() == instance.loop_thread:
        return []
    # The task that has started this thread may not be suspended yet.
    running = traceback.walk_stack(sys._current_frames().get(instance.loop_thread))
    stacks = [[frame for frame, _ in running]]
    stacks += [_suspended_frames(task.get_coro()) for task in asyncio.all_tasks(instance.loop)]
    frames: list[FrameType] = []
    for stack in stacks:
        for depth, frame in enumerate(stack):
            if frame.f_code is not asyncio.to_thread.__code__:
                continue
            if frame.f_locals.get("ctx", {}).get(CURRENT) is instance:
                frames += _served_part(stack[depth:])
    return frames


def _suspended_frames(coroutine: object) -> list[FrameType]:
    """Return the frames of a coroutine and of those that it awaits, the innermost first."""
    frames: list[FrameType] = []
    while frame := getattr(coroutine, "cr_frame", None):
        frames.insert(0, frame)
        coroutine = getattr(coroutine, "cr_await", None)
    return frames


def _served_part(stack: Iterable[FrameType]) -> list[FrameType]:
    frames: list[FrameType] = []
    for frame in stack:
        is_ours = str(frame.f_globals.get("__name__")).startswith("podwire.")
        if frame.f_code.co_qualname == "Handle._run" or (is_ours and frames):
            break
        if not is_ours:
            frames.append(frame)
    return frames


def calling_module() -> str:
    """Return the name of the module that has called a patched function."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        name = str(frame.f_globals.get("__name__"))
        if not name.startswith("podwire."):
            return name
    return ""
