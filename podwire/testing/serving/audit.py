"""The one audit hook of served code, and the paths in the arguments of its events.

Python cannot remove an audit hook, and calls each for frequent events such as ``id()``.  All later
tests pay for that, so the listeners share one hook, which does a single lookup.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable
from typing import Any, Final

from podwire.emulator.base.files.descriptors import open_path

Listener = Callable[[str, tuple[Any, ...]], None]

# For each event: the position of the path that it changes, and that of its ``dir_fd``.
CHANGES: Final[dict[str, tuple[int, int | None]]] = {
    "os.chflags": (0, None),
    "os.chmod": (0, 2),
    "os.chown": (0, 3),
    "os.link": (1, 3),
    "os.mkdir": (0, 2),
    "os.remove": (0, 1),
    "os.removexattr": (0, None),
    "os.rmdir": (0, 1),
    "os.setxattr": (0, None),
    "os.symlink": (1, 2),
    "os.truncate": (0, None),
    "os.utime": (0, 3),
}
_LISTENERS: Final[dict[str, tuple[Listener, ...]]] = {}


def listen(events: Iterable[str], listener: Listener) -> None:
    """Pass these events and their arguments to ``listener``, until the process exits."""
    if not _LISTENERS:
        sys.addaudithook(_dispatch)
    for event in events:
        _LISTENERS[event] = (*_LISTENERS.get(event, ()), listener)


def absolute(path: Any, directory: int = -1, working: str = "") -> str:
    """Return the path that a call means by a descriptor, or by a path and its ``dir_fd``."""
    if isinstance(path, int):
        return open_path(path)
    start = open_path(directory) if directory >= 0 else working
    return os.path.abspath(os.path.join(start, os.fsdecode(path)))


def changed_paths(event: str, args: tuple[Any, ...], working: str = "") -> list[str]:
    """Return the absolute paths that ``os.rename`` or an event of ``CHANGES`` changes."""
    places = ((0, 2), (1, 3)) if event == "os.rename" else (CHANGES[event],)
    return [absolute(args[path], -1 if at is None else args[at], working) for path, at in places]


def _dispatch(
    event: str, args: tuple[Any, ...], listeners: dict[str, tuple[Listener, ...]] = _LISTENERS
) -> None:
    # The table is an argument, because Python clears the module's variables when it exits.
    if event in listeners:
        for listener in listeners[event]:
            listener(event, args)
