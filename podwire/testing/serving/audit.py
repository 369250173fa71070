"""The one audit hook of served code.

Python cannot remove an audit hook, and calls each for frequent events such as ``id()``.  All later
tests pay for that, so the listeners share one hook, which does a single lookup.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from typing import Any, Final

Listener = Callable[[str, tuple[Any, ...]], None]

_LISTENERS: Final[dict[str, tuple[Listener, ...]]] = {}


def listen(events: Iterable[str], listener: Listener) -> None:
    """Pass these events and their arguments to ``listener``, until the process exits."""
    if not _LISTENERS:
        sys.addaudithook(_dispatch)
    for event in events:
        _LISTENERS[event] = (*_LISTENERS.get(event, ()), listener)


def _dispatch(
    event: str, args: tuple[Any, ...], listeners: dict[str, tuple[Listener, ...]] = _LISTENERS
) -> None:
    # The table is an argument, because Python clears the module's variables when it exits.
    if event in listeners:
        for listener in listeners[event]:
            listener(event, args)
