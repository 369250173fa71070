"""Our BGP daemon, as a peer of the real ones in ``bgp_peers``."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.agents.bird.daemon import BirdDaemon


@contextlib.asynccontextmanager
async def alive(daemon: BirdDaemon) -> AsyncIterator[BirdDaemon]:
    """Run a daemon during the block; an error that stopped it earlier is raised on exit."""
    task = asyncio.create_task(daemon.run(), name="bird")
    try:
        yield daemon
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
