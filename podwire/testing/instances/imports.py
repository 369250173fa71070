"""Distinguishes imports that run once for the process from those that each container repeats."""

from __future__ import annotations

import sys
import traceback
from typing import TYPE_CHECKING, Any, Final, Protocol

if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import FrameType

# A variable of each module that belongs to one container.
PRIVATE_MARK: Final = "__podwire_private__"


class Modules(Protocol):
    """The copies of the project's modules that one container has, or the test."""

    modules: dict[str, Any]

    def load(self, name: str, spec: ModuleSpec | None = None) -> Any:
        """Return a module, after importing it if necessary."""

    def values(self) -> list[object]:
        """Return what the variables of the modules refer to."""


def is_private(frame: FrameType) -> bool:
    """Return whether a frame runs a container's own copy of a module."""
    return PRIVATE_MARK in frame.f_globals


def shared_module_being_imported() -> str | None:
    """Return the file of the innermost import that makes the current call, if pods share it."""
    module = None
    for frame, _ in traceback.walk_stack(sys._getframe()):
        code = frame.f_code
        if code.co_filename.startswith("<frozen importlib"):
            return None if module is None or is_private(module) else module.f_code.co_filename
        if code.co_name == "<module>":
            module = frame
        elif code.co_qualname == "Handle._run":  # the event loop itself may run inside an import
            break
    return None


def is_in_shared_import() -> bool:
    """Return whether the current call is part of any import other than a container's own."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        code = frame.f_code
        if code.co_filename.startswith("<frozen importlib"):
            return True
        if code.co_qualname == "Handle._run" or (code.co_name == "<module>" and is_private(frame)):
            break
    return False
