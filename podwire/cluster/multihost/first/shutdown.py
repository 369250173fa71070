"""Ends the other machines when the first one deletes the cluster."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.first.presence import RECONNECT_GRACE_S
from podwire.cluster.state.roster_file import supervisor_socket
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.supervisor import SupervisorClient

if TYPE_CHECKING:
    import logging

    from podwire.cluster.multihost.sharing.peers import Peers
    from podwire.cluster.spec.plan import ClusterPlan

# How long a machine may take to stop its nodes.  A lost one fails immediately.
END_TIMEOUT_S: Final = 10.0


async def end_members(plan: ClusterPlan, peers: Peers, log: logging.Logger) -> None:
    """Take down each member that can be reached, and wait for it."""
    assert plan.roster is not None
    names = [member.name for member in plan.roster.members[1:]]
    await asyncio.gather(*(_until_reconnected(name, peers, log) for name in names))
    await asyncio.gather(*(_end(plan, name) for name in names))


async def _until_reconnected(machine: str, peers: Peers, log: logging.Logger) -> None:
    """Give a member time to dial: a resumed first machine is up before the others notice it."""
    if machine in peers.seen:
        return
    log.info("waiting for machine %s to reconnect", machine)
    try:
        await asyncio.wait_for(peers.until_seen(machine), RECONNECT_GRACE_S)
    except TimeoutError:
        log.warning("machine %s has not reconnected; if it is running, stop it there", machine)


async def _end(plan: ClusterPlan, machine: str) -> None:
    socket = supervisor_socket(plan, machine)
    with contextlib.suppress(PodwireError, OSError):
        async with asyncio.timeout(END_TIMEOUT_S), SupervisorClient(socket) as member:
            await member.down()
            async for _ in member.roster():
                """The stream ends with the machine's interconnect, which stops after its nodes."""
