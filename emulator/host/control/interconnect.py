"""The typed client of an interconnect's control methods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.base.control_methods import InterconnectMethod
from podwire.emulator.host.control.client import TypedClient

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator


def lost_text(machine: str, silent_s: float) -> str:
    """Return the words with which all commands name a lost machine."""
    return f"machine {machine} has not responded for {silent_s:.0f} s"


class InterconnectClient(TypedClient):
    """A connection to a machine's interconnect, with one method for each ``InterconnectMethod``."""

    def links(self) -> AsyncGenerator[list[Any]]:
        """Yield a ``LinkStatus`` for each other machine, once a second and after changes."""
        return self._stream(InterconnectMethod.LINKS)

    async def sync(self, revision: int) -> None:
        """Return when the interconnect has applied the roster of this revision, or a later one."""
        await self._call(InterconnectMethod.SYNC, revision=revision)

    async def release(self) -> None:
        """Report that this machine's nodes apply the current faults, so that they may send."""
        await self._call(InterconnectMethod.RELEASE)
