"""The backend for a cluster that somebody else has started."""

from __future__ import annotations

import asyncio

from podwire.emulator.cluster.client.status import fetch_status
from podwire.emulator.testing.backends.processes import RealTime


class Attached(RealTime):
    """The processes of a running cluster, which are neither started nor stopped."""

    async def start(self) -> None:
        """See ``Machines``."""
        self._initial = await fetch_status(self._name)

    def start_now(self, *, outlive: bool) -> None:
        """See ``RealTime``."""
        asyncio.run(self.start())

    def stop_now(self) -> None:
        """See ``RealTime``."""
        self._initial = None
