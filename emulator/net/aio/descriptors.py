"""The open sockets of a container's or node's programs, which the kernel closes when those exit."""

from __future__ import annotations

import weakref
from typing import Protocol

from podwire.emulator.base.owner import CURRENT_OWNER, Owner


class Descriptor(Protocol):
    """A connection, a listener or a datagram socket."""

    def release(self) -> None:
        """Close the socket as close(2) does, and ignore the program's later use of it."""


class Descriptors:
    """Sockets and their owners.  The references are weak, so closed sockets need no removal."""

    __slots__ = ("_owners",)

    def __init__(self) -> None:
        self._owners: weakref.WeakKeyDictionary[Descriptor, Owner | None]
        self._owners = weakref.WeakKeyDictionary()

    def add(self, descriptor: Descriptor) -> None:
        """Record a socket of the running program."""
        self._owners[descriptor] = CURRENT_OWNER.get()

    def release_all(self) -> None:
        """Close all sockets."""
        for descriptor in list(self._owners):
            descriptor.release()

    def release_owned_by(self, process: Owner | None) -> None:
        """Close the sockets of a process and of the commands that it runs in the foreground."""
        for descriptor, owner in list(self._owners.items()):
            if owner is not None and owner.is_part_of(process):
                descriptor.release()
