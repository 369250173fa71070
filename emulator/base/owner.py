"""Tracks which program of a node or container is running, so that its sockets can name it."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final


@dataclass(slots=True, eq=False)
class Owner:
    """A program; ``pid`` is 0 until it needs one, ``pid_namespace`` identifies who can see it."""

    name: str
    pid: int
    pid_namespace: object
    uid: int = 0
    gid: int = 0


CURRENT_OWNER: Final[ContextVar[Owner | None]] = ContextVar("owner", default=None)
