"""Fencing: the writes of a client take effect only while a lock is still held."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field
from typing import Protocol

from podwire.etcd.core.access import EtcdAccess


class Fence(Protocol):
    """A key that is unchanged since ``revision`` for as long as a lock is held."""

    key: bytes
    revision: int

    async def verify(self) -> None:
        """Bring ``revision`` up to date; raises EtcdError if the lock is lost."""


@dataclass(frozen=True, slots=True)
class FencedAccess(EtcdAccess):
    """Each put, deletion and transaction of a client with this access compares the fence."""

    fence: Fence = field(kw_only=True, repr=False)


def fenced(access: EtcdAccess, fence: Fence) -> FencedAccess:
    return FencedAccess(**asdict(access), fence=fence)
