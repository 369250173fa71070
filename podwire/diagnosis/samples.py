"""Tells the nodes which probes are only samples, so that ``--show packets`` omits them."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import machines_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.rng import real_rng
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor_messages import outages_of
from podwire.emulator.host.control.transport import UNIX_SOCKETS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.host.control.node_messages import PlannedProbe
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

# How long a node that does not respond can delay the probes, once.
MARK_TIMEOUT_S: Final = 1.0
# What follows the ID of a resolver's query, without and with EDNS.
_QUERY_HEADERS: Final = tuple(bytes.fromhex(f"0100 0001 0000 0000 000{count}") for count in (0, 1))
_MAX_LABEL_BYTES: Final = 63


class SampleMarker:
    """Marks probes on all machines, because any of them may relay one."""

    def __init__(self, status: ClusterStatus, transport: Connector) -> None:
        # Only separately started processes print packets.
        has_terminals = status["supervisor"] is None and transport is UNIX_SOCKETS
        outages = outages_of(status)
        self._query_ids: list[bytes] = []
        self._sockets = {
            machine["control"]
            for machine in machines_of(status)
            if has_terminals and machine["ready"] and machine["name"] not in outages
        }

    async def mark(self, plans: Sequence[PlannedProbe]) -> None:
        """Mark probes that are about to be sent."""
        if plans and self._sockets:
            await asyncio.gather(*(self._mark_on(socket, plans) for socket in self._sockets))

    async def mark_lookup(self, name: str) -> Sequence[bytes]:
        """Mark a resolver's queries for a name, and return the two IDs that they need, if any."""
        if self._sockets:
            numbers = real_rng().sample(range(1 << 16), 2)
            self._query_ids = self._query_ids or [number.to_bytes(2) for number in numbers]
            await self.mark([*_queries(name, self._query_ids)])
        return self._query_ids

    async def _mark_on(self, socket: str, plans: Sequence[PlannedProbe]) -> None:
        # A node that is down has no terminal to show the samples.
        with contextlib.suppress(PodwireError, OSError):
            try:
                async with asyncio.timeout(MARK_TIMEOUT_S), NodeClient(socket) as node:
                    await node.probe_samples(plans)
            except TimeoutError:
                self._sockets.discard(socket)


def _queries(name: str, ids: Sequence[bytes]) -> Iterator[PlannedProbe]:
    """Describe queries up to their first label, which no search domain changes."""
    label = name.partition(".")[0].encode(errors="replace")[:_MAX_LABEL_BYTES]
    for query_id in ids:
        for header in _QUERY_HEADERS:
            yield {
                "kind": "udp",
                "src": "0.0.0.0",
                "dst": "0.0.0.0",
                "port": 0,
                "number": 0,
                "ident": 0,
                "token": query_id + header + bytes([len(label)]) + label,
                "description": f"DNS query for {name}",
            }
