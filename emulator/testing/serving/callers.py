"""Finds out on whose behalf served code calls a function."""

from __future__ import annotations

import sys
import traceback
from typing import TYPE_CHECKING

from podwire.emulator.testing.instances.errors import is_users

if TYPE_CHECKING:
    from types import FrameType


def is_installed(filename: str) -> bool:
    """Return whether code belongs to a library, rather than to the user's files or script."""
    return filename.startswith("<frozen ") or not (filename.startswith("<") or is_users(filename))


def served_frames() -> list[FrameType]:
    """Return the frames from the caller of a patched function to the start of the served code."""
    frames: list[FrameType] = []
    for frame, _ in traceback.walk_stack(sys._getframe()):
        is_ours = str(frame.f_globals.get("__name__")).startswith("podwire.")
        if frame.f_code.co_qualname == "Handle._run" or (is_ours and frames):
            break
        if not is_ours:
            frames.append(frame)
    return frames


def module_being_imported() -> str | None:
    """Return the file of the innermost module whose import makes the current call, if any."""
    file = None
    for frame, _ in traceback.walk_stack(sys._getframe()):
        code = frame.f_code
        if code.co_filename.startswith("<frozen importlib"):
            return file
        if code.co_name == "<module>":
            file = code.co_filename
        elif code.co_qualname == "Handle._run":  # the event loop itself may run inside an import
            break
    return None


def calling_module() -> str:
    """Return the name of the module that has called a patched function."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        name = str(frame.f_globals.get("__name__"))
        if not name.startswith("podwire."):
            return name
    return ""
