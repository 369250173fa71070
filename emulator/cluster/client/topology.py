"""Reads the stream of a running cluster's topology events."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.cluster.client.status import fetch_status, supervisor_of
from podwire.emulator.net import events
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.host.control.supervisor import SupervisorClient

# How often separately started components are queried; they have no supervisor to publish events.
POLL_S: Final = 1.0


async def follow(supervisor: SupervisorClient) -> AsyncGenerator[events.Event]:
    """Yield a snapshot, then each change; raises PodwireError when the cluster stops."""
    version = None
    async with supervisor:
        while True:
            version, found = await supervisor.topology_events(version)
            for event in found:
                yield event


async def events_of(cluster: str) -> AsyncGenerator[events.Event]:
    """Like ``follow``, for the cluster of processes that has this name."""
    status = await fetch_status(cluster)
    if status["supervisor"] is not None:
        async with contextlib.aclosing(follow(supervisor_of(status))) as source:
            async for event in source:
                yield event
    history, version = events.History(Topology.from_json(status["topology"])), None
    while True:
        for event in history.since(version):
            yield event
        version = history.version
        await asyncio.sleep(POLL_S)
        history.publish(Topology.from_json((await fetch_status(cluster))["topology"]))
