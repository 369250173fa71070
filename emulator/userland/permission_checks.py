"""Switches off file permissions for the replay of old browser sessions.

A session that 0.7.0 or earlier stored ran without them, so its inputs could now be denied.
"""

from __future__ import annotations

import contextlib
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Generator

_are_checked: Final = ContextVar("permissions_are_checked", default=True)


def are_permissions_checked() -> bool:
    """Return whether modes and owners restrict the programs of this cluster."""
    return _are_checked.get()


@contextlib.contextmanager
def checking_permissions(are_checked: bool) -> Generator[None]:
    """Switch the checks on or off for a block, and its tasks and virtual-time clusters."""
    token = _are_checked.set(are_checked)
    try:
        yield
    finally:
        _are_checked.reset(token)
