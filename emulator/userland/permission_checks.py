"""Whether file permissions can deny anything; in old browser sessions, they cannot."""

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
    """Set that for this block, and for the tasks and virtual-time clusters that it starts."""
    token = _are_checked.set(are_checked)
    try:
        yield
    finally:
        _are_checked.reset(token)
