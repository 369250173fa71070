"""Knows from the first machine's interconnect which other machines are alive."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.interconnect import InterconnectClient

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from podwire.cluster.multihost.core.messages import LinkStatus

# How long a machine may take to link after it was admitted, and after the interconnect has started.
START_GRACE_S: Final = 15.0
RECONNECT_GRACE_S: Final = 5.0
# Allows for the age of the interconnect's report, and for frames that were in flight.
MARGIN_S: Final = 0.5
RETRY_S: Final = 0.1


class Presence:
    """Follows the interconnect's links; instants are monotonic seconds."""

    def __init__(self, interconnect: Path) -> None:
        self._interconnect = interconnect
        # When each machine that has a link was last heard from.
        self._heard: dict[str, float] = {}
        # Until when a machine without a link may be about to establish one.
        self._expected: dict[str, float] = {}
        self._is_following = False
        self._reported = asyncio.Event()

    async def run(self) -> None:
        """Follow the interconnect, also across its restarts, until cancelled."""
        while True:
            with contextlib.suppress(PodwireError, OSError):
                async with InterconnectClient(self._interconnect) as interconnect:
                    async for links in interconnect.links():
                        self.observe(links)
            self._is_following = False
            await asyncio.sleep(RETRY_S)

    def observe(self, links: Iterable[LinkStatus]) -> None:
        """Take note of one report of the interconnect."""
        now, heard = time.monotonic(), {}
        for link in links:
            name = link["machine"]
            if link["route"] != "down":
                heard[name] = now - link["silent_s"]
                if name not in self._heard:
                    self._expected.pop(name, None)
            elif not self._is_following:
                self._expected[name] = now + RECONNECT_GRACE_S
        self._heard, self._is_following = heard, True
        self._reported.set()

    def expect(self, name: str) -> None:
        """Reserve the name of a machine that was just admitted, until it links."""
        self._expected[name] = time.monotonic() + START_GRACE_S

    def forget(self, name: str) -> None:
        self._expected.pop(name, None)

    async def is_alive(self, name: str) -> bool:
        """Wait until a machine is heard from again, or counts as lost.

        The link of one that has just died stays up for seconds, so a link alone proves nothing.
        """
        asked_at = time.monotonic()
        while True:
            if name in self._heard:
                if self._heard[name] > asked_at + MARGIN_S:
                    return True
            elif self._is_following and time.monotonic() >= self._expected.get(name, 0.0):
                return False
            self._reported.clear()
            await self._reported.wait()

    def is_linked(self, name: str) -> bool:
        return name in self._heard
