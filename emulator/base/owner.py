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
    # The shell or command that runs it in the foreground, and with which it is killed.
    parent: Owner | None = None
    # Whether a kubelet's exec probe has started it.
    is_probe: bool = False

    def is_part_of(self, process: Owner | None) -> bool:
        """Return whether it is ``process``, or runs in the foreground of ``process``."""
        owner: Owner | None = self
        while owner is not None and owner is not process:
            owner = owner.parent
        return owner is not None


CURRENT_OWNER: Final[ContextVar[Owner | None]] = ContextVar("owner", default=None)
# Stands for the node's daemons while they connect to the API server or to etcd.
SERVER_CLIENT: Final = Owner("", 0, None)


def is_in_probe() -> bool:
    """Return whether the running program is part of a kubelet's exec probe."""
    owner = CURRENT_OWNER.get()
    return owner is not None and owner.is_probe
