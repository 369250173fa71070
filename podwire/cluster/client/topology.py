"""Reads the stream of a running cluster's topology events."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import fetch_status, supervisor_of
from podwire.cluster.state.directory import CUTS
from podwire.emulator.net.topology import ActiveFault, Topology

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from podwire.emulator.host.control.supervisor import SupervisorClient
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.events import Event

# How often separately started components are queried; they have no supervisor to publish events.
POLL_S: Final = 1.0


async def active_faults(status: ClusterStatus) -> Sequence[ActiveFault]:
    """Return the faults of links and programs; most clusters have none, and need no such code."""
    if not Path(status["directory"], CUTS).exists():  # noqa: ASYNC240 - nothing else runs
        return ()
    from podwire.cluster.client.faults import injector_of

    return await injector_of(status).active_faults()


async def with_all_faults(status: ClusterStatus) -> ClusterStatus:
    """Add the faults of links and programs to the topology, if no supervisor has done so."""
    if status["supervisor"] is not None:
        return status
    faults = [each.to_json() for each in await active_faults(status)]
    completed = status.copy()
    completed["topology"] = {**status["topology"], "faults": faults + status["topology"]["faults"]}
    return completed


async def follow(supervisor: SupervisorClient) -> AsyncGenerator[Event]:
    """Yield a snapshot, then each change; raises PodwireError when the cluster stops."""
    version = None
    async with supervisor:
        while True:
            version, found = await supervisor.topology_events(version)
            for event in found:
                yield event


async def events_of(cluster: str) -> AsyncGenerator[Event]:
    """Like ``follow``, for the cluster of processes that has this name."""
    from podwire.emulator.net.events import History  # few callers need it

    status = await fetch_status(cluster)
    if status["supervisor"] is not None:
        async with contextlib.aclosing(follow(supervisor_of(status))) as source:
            async for event in source:
                yield event
    history, version = History(await _assembled(status)), None
    while True:
        for event in history.since(version):
            yield event
        version = history.version
        await asyncio.sleep(POLL_S)
        history.publish(await _assembled(await fetch_status(cluster)))


async def _assembled(status: ClusterStatus) -> Topology:
    return Topology.from_json((await with_all_faults(status))["topology"])
