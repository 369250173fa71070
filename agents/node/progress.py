"""Tracks the resource versions that a node has applied, for callers that wait for them."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.kube.client.meta import resource_version

if TYPE_CHECKING:
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.kube.apimachinery.objects import Object


class Progress:
    """A number that only grows."""

    def __init__(self) -> None:
        self.reached = -1
        self._waiting: dict[asyncio.Future[None], int] = {}

    def reach(self, number: int) -> None:
        """Wake the callers that wait for this number or a smaller one."""
        self.reached = max(self.reached, number)
        for future, wanted in self._waiting.items():
            if wanted <= self.reached and not future.done():
                future.set_result(None)

    async def until(self, number: int) -> None:
        """Return when ``number`` is reached."""
        if number <= self.reached:
            return
        future = asyncio.get_running_loop().create_future()
        self._waiting[future] = number
        try:
            await future
        finally:
            del self._waiting[future]


class Applied:
    """The newest Services and EndpointSlices that a node has applied."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._applied_at = 0.0
        # Services and EndpointSlices with rules, and Services alone: one may come before the other.
        self.rules, self.services = Progress(), Progress()
        # Services that the kubelet knows, and with it the DNS pods of this node.
        self._names = Progress()

    def rules_applied(self, version: int) -> None:
        """Record that kube-proxy has programmed the rules up to a version."""
        if version > self.rules.reached:
            self._applied_at = self._clock.monotonic()
            self.rules.reach(version)

    def know_name(self, event: str, old: Object | None, new: Object | None) -> None:
        """Take a change from the kubelet."""
        self._names.reach(resource_version(new or old))

    async def until(self, version: int, service_version: int) -> float:
        """Wait until these versions have rules and DNS names; return the time of the last rules."""
        await self.rules.until(version)
        await self.services.until(service_version)
        if service_version:
            await self._names.until(service_version)
        return self._applied_at
