"""Streams the decoded packets of one interface to one viewer.

The machine captures only while the stream is being read.  The stream outlasts a restart of the
machine or the interface: it reports the problem, and captures again as soon as it can.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.message_parsers import cluster_parsers
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.gather import why_down
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor_messages import machines_of
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.net.topology import Topology
from podwire.map.core.packets.listing import Listing
from podwire.map.core.packets.names import names_by_address
from podwire.map.core.packets.neighbors import Neighbors, Sockets
from podwire.map.core.packets.points import CapturePoint

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence

    from podwire.emulator.host.control.node_messages import CaptureChunk, Namespace
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.map.core.actions import Json

# The machine collects packets for this long, so that a busy link causes few lines.
INTERVAL_S: Final = 0.2
RETRY_S: Final = 1.0
# Between two checks of whether the machine still runs.
CHECK_INTERVAL_S: Final = 1.0
# For a machine's first response.
RESPONSE_TIMEOUT_S: Final = 5.0


class PacketStream:
    """One viewer's capture."""

    def __init__(
        self,
        status: Callable[[], Awaitable[ClusterStatus]],
        transport: Connector,
        evidence: Callable[[], Evidence | None],
        query: Mapping[str, Sequence[str]],
    ) -> None:
        """Raise UsageError for an invalid query.

        ``evidence`` returns the map's newest state, if it has viewers.  The names come from there,
        because requests of the stream's own would change the course of a replayed browser session.
        """
        self._status = status
        self._transport = transport
        self._evidence = evidence
        self._named_from: Evidence | None = None
        self._names: Mapping[str, str] = {}
        self._check_at = 0.0
        try:
            self._point = CapturePoint.from_query(query)
        except ValueError as error:
            raise UsageError(str(error)) from None

    async def lines(self) -> AsyncGenerator[Json]:
        """Yield the stream's lines, which docs/status.md describes."""
        point = self._point
        while True:
            try:
                async with contextlib.aclosing(self._capture(await self._status())) as lines:
                    async for line in lines:
                        yield line
                problem = f"{point.interface} was removed"
            except UsageError as error:
                problem = str(error)
            except PodwireError, OSError:
                # Without the reason, which a lesson hides.
                problem = f"{point.machine} does not respond"
            yield {"problem": problem}
            await asyncio.sleep(RETRY_S)

    async def _capture(self, status: ClusterStatus) -> AsyncGenerator[Json]:
        point = self._point
        machines = {machine["name"]: machine for machine in machines_of(status)}
        topology = Topology.from_json(status["topology"])
        if point.machine not in machines or point.machine not in topology.by_name:
            raise UsageError(f"the cluster has no node, client or router {point.machine!r}")
        if reason := why_down(machines[point.machine]):
            raise PodwireError(reason)
        neighbors = Neighbors(point, topology, self._sockets(machines))
        if point.peer and point.peer not in neighbors:
            raise UsageError(f"{point.interface} of {point.machine} has no neighbor {point.peer!r}")
        self._names = self._names or names_by_address(Evidence(topology=topology))
        listing = Listing(neighbors, cluster_parsers(networks.find(status["network"])))
        async with NodeClient(machines[point.machine]["control"], self._transport) as client:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                netns = _namespace_of(point, await client.netns())
            chunks = client.capture(netns, point.interface, interval_s=INTERVAL_S)
            async with contextlib.aclosing(chunks):
                while chunk := await self._next_chunk(chunks):
                    if line := listing.line_of(chunk, self._newest_names()):
                        yield line

    def _newest_names(self) -> Mapping[str, str]:
        evidence = self._evidence()
        if evidence is not None and evidence is not self._named_from:
            self._named_from, self._names = evidence, names_by_address(evidence)
        return self._names

    async def _next_chunk(self, chunks: AsyncGenerator[CaptureChunk]) -> CaptureChunk | None:
        """Return the next chunk, or None at the end; raise PodwireError if the machine is down.

        A machine that hangs or has no power keeps its connection open, and looks like an idle one.
        """
        loop = asyncio.get_running_loop()
        reading = asyncio.ensure_future(anext(chunks, None))
        try:
            while True:
                await asyncio.wait([reading], timeout=max(0, self._check_at - loop.time()))
                if reading.done():
                    return reading.result()
                for machine in machines_of(await self._status()):
                    if machine["name"] == self._point.machine and (reason := why_down(machine)):
                        raise PodwireError(reason)
                self._check_at = loop.time() + CHECK_INTERVAL_S
        finally:
            reading.cancel()
            await asyncio.gather(reading, return_exceptions=True)

    def _sockets(self, machines: Mapping[str, ComponentStatus]) -> dict[str, Sockets]:
        """Return the real sockets of the machines; those in virtual time are simulated."""
        if self._transport is not UNIX_SOCKETS:
            return {}
        return {
            name: Sockets(machine["underlay"], machine["vxlan_port"], machine["carrier_port"])
            for name, machine in machines.items()
            if machine.get("carrier_port")
        }


def _namespace_of(point: CapturePoint, namespaces: Sequence[Namespace]) -> str:
    """Return the name of a point's network namespace; raises UsageError if the point is missing."""
    found = [each for each in namespaces if not point.pod or point.pod in each["addresses"]]
    if not found:
        raise UsageError(f"{point.machine} has no pod with the address {point.pod!r}")
    if point.interface not in found[0]["devices"]:
        owner, devices = point.pod or point.machine, ", ".join(found[0]["devices"])
        raise UsageError(f"{owner} has no interface {point.interface!r} (available: {devices})")
    return found[0]["name"]
