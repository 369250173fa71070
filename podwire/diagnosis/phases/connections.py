"""Sends SYNs, datagrams or pings to each address, until they have met all endpoints and paths."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.probes.choices import LOSS_PROBES, links_of, one_sided
from podwire.diagnosis.phases.shared import (
    DNS_PORT,
    MAX_BALANCED,
    MAX_ENDPOINTS,
    Phase,
    has_failed,
    is_queued,
    joined,
    repeated,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Destination
    from podwire.diagnosis.core.packets.exchanges import Probed
    from podwire.diagnosis.directory import Endpoints
    from podwire.diagnosis.phases.shared import Send, Server

DNS_QUESTION: Final = "kubernetes.default.svc.cluster.local"


class Connections(Phase):
    """The first packet of connections; SYNs never reach the application."""

    async def connect(self, servers: Sequence[Server], wanted: Destination) -> list[list[Probed]]:
        """Probe each server, with all of its endpoints and the paths to them."""
        behind = await asyncio.gather(*(self.targets.endpoints(*server) for server in servers))
        machines = {address for address, _ in servers}
        for endpoints in behind:
            machines |= endpoints.nodes
        await self.sender.include(machines)
        total = max(len(servers), *(endpoints.total for endpoints in behind))
        probes, send = await self._first_probes(servers, wanted, are_alike=total == 1)
        endpoint_counts, direct = self._plan_endpoints(servers, behind)
        for server, endpoints in zip(servers, behind, strict=True):
            endpoint_counts[server] += _count_unlisted(server, endpoints, probes)
        by_server = await self._explore(probes, endpoint_counts, send)

        tried = {probe.exchange.endpoint for probe in joined(by_server)}
        is_balanced = bool(tried - {address for address, _ in servers})
        if is_balanced:
            direct = [(address, port) for address, port in direct if address not in tried]
            if direct:
                probes = joined(by_server) + await send(direct)
                endpoint_counts |= dict.fromkeys(direct, 1)
                by_server = await self._explore(probes, endpoint_counts, send)
            self._note_untried_endpoints(len(tried) + len(direct), total)

        # After a random loss, each further connection could fail by bad luck.
        probes = joined(by_server)
        if not has_failed(probes):
            self.log.links = {*links_of(probes), *one_sided(probes)}
        return by_server

    async def _first_probes(
        self, servers: Sequence[Server], wanted: Destination, *, are_alike: bool
    ) -> tuple[list[Probed], Send]:
        """Send the first probes; also return how to send more with a timeout that suffices."""
        udp = wanted.protocol == "udp"
        # A name server responds only to a query, and only a response tests the path back.
        question = DNS_QUESTION if udp and wanted.port == DNS_PORT else ""
        send = partial(
            self.sender.send, "connect", timeout_s=self._timeout_s, udp=udp, question=question
        )
        many = repeated(servers, LOSS_PROBES)
        # Repeated SYNs never reach the application, but datagrams do.
        first = many if wanted.protocol == "tcp" else servers
        probes = await send(first, are_alike=are_alike)
        if self._timeout_s < self._patience_s and any(map(self._may_be_delayed, probes)):
            send = partial(send, timeout_s=self._patience_s)
            probes = await send(first, are_alike=are_alike)
        if wanted.protocol != "tcp" and any(map(self._may_be_lossy, probes)):
            probes += await send(many)
        return probes, send

    def _plan_endpoints(
        self, servers: Sequence[Server], behind: Sequence[Endpoints]
    ) -> tuple[dict[Server, int], list[Server]]:
        """Return how many endpoints to seek through each server, and those to probe directly.

        Chance would take too long to reach all endpoints of a large Service.  With session affinity
        it reaches only one, but the affinity ends, and the next endpoint can be any.
        """
        endpoint_counts = {}
        direct: list[Server] = []
        for server, endpoints in zip(servers, behind, strict=True):
            is_beyond_chance = endpoints.has_affinity or endpoints.total > MAX_BALANCED
            if is_beyond_chance and self.sender.client.pod and endpoints.servers:
                endpoint_counts[server] = 1
                direct += endpoints.servers[:MAX_ENDPOINTS]
            elif endpoints.has_affinity:
                endpoint_counts[server] = 1
            else:
                endpoint_counts[server] = min(endpoints.total, MAX_ENDPOINTS)
        return endpoint_counts, direct

    def _note_untried_endpoints(self, tried: int, total: int) -> None:
        if tried >= total:
            return
        why = "this client's probes were sent to no other"
        if total > MAX_ENDPOINTS:
            why = f"trace tries at most {MAX_ENDPOINTS}"
        self.log.notes.append(f"{tried} of {total} endpoints were tried: {why}")

    def _may_be_lossy(self, probe: Probed) -> bool:
        """Return whether further probes may have another result than this one, by chance."""
        is_lost = probe.exchange.result == "timeout" and probe.has_ended
        return is_lost or is_queued(probe) or self.options.has_loss


def _count_unlisted(server: Server, endpoints: Endpoints, probes: Sequence[Probed]) -> int:
    """Return how many former endpoints the probes have met; outdated rules have these too."""
    if not endpoints.servers:
        return 0
    address, _ = server
    met = {each.exchange.endpoint for each in probes if each.exchange.address == address}
    return len(met - {address, *(ip for ip, _ in endpoints.servers)})
