"""Does what a client does to reach a target: look up, connect, transfer and request.

One probe is not enough, because a packet meets random *choices*: a Service picks an endpoint, and a
router hashes the flow to one of several next hops.  A fault behind one of them fails only some
connections.  So each phase repeats its probes until they have met every choice
(``core/probes/choices.py`` decides when that is), and measures the *share* that fails.
The package ``phases`` has one module for each:

1. The lookup uses the pod's own resolver, and a similar DNS query is traced.
2. SYNs, datagrams or pings go to each address.  SYNs never reach the application.
3. If they all work, real TCP connections carry a full-size segment in each direction.
4. For a URL, an HTTP request is sent.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.attempt import Attempt, Lookup
from podwire.diagnosis.core.probes.choices import summarize
from podwire.diagnosis.phases.connections import Connections
from podwire.diagnosis.phases.full_size import FullSize
from podwire.diagnosis.phases.lookups import Lookups
from podwire.diagnosis.phases.requests import Requests
from podwire.diagnosis.phases.shared import MAX_ENDPOINTS, Options, Phase, ProbeLog

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.phases.shared import Server
    from podwire.diagnosis.sender import Sender
    from podwire.diagnosis.targets import Target, Targets


class Prober:
    """Makes one ``Attempt``; ``probes`` has its packets, and ``notes`` what was not tried."""

    def __init__(self, sender: Sender, targets: Targets, options: Options) -> None:
        self.sender = sender
        self.targets = targets
        self.options = options
        self._log = ProbeLog()
        self.probes = self._log.probes
        self.notes = self._log.notes

    async def attempt(self, target: Target) -> Attempt:
        """Probe a target; if its lookup fails, the API's addresses are still tried."""
        destination = target.destination
        if target.note:
            self.notes.append(target.note)
        lookup = await self._phase(Lookups).look_up(target) if target.name else None
        sent = 0
        losses: list[Exchange] = []
        if servers := self._servers(target, lookup):
            summary = summarize(await self._phase(Connections).connect(servers, destination))
            self.probes += summary.probes
            self._log.shares.append(summary.share)
            sent = summary.sent
            losses = [probe.exchange for probe in summary.lost]
            connects = [probe.exchange for probe in summary.probes]
            if not summary.share and destination.protocol == "tcp" and not losses:
                await self._phase(FullSize).transfer(connects)
            if not summary.share and destination.scheme:
                destination = await self._phase(Requests).request(target, connects)
        return Attempt(
            client=self.sender.client,
            destination=destination,
            lookup=lookup,
            exchanges=tuple(probe.exchange for probe in self.probes),
            sent=sent,
            lost=len(losses),
            losses=tuple(losses),
            routers=self.sender.routers,
            nics=self.sender.nics,
            share=max(self._log.shares),
            is_sampled=0 < max(self._log.shares) < 1,
            responses=tuple(self._log.responses),
        )

    def _servers(self, target: Target, lookup: Lookup | None) -> Sequence[Server]:
        """Return the addresses and ports to connect to."""
        addresses = target.addresses
        if lookup and lookup.addresses:
            addresses = lookup.addresses
        servers = target.servers or [(address, target.destination.port) for address in addresses]
        if len(servers) > MAX_ENDPOINTS:
            self.notes.append(f"only {MAX_ENDPOINTS} of {len(servers)} addresses were tried")
        return servers[:MAX_ENDPOINTS]

    def _phase[P: Phase](self, kind: type[P]) -> P:
        return kind(self.sender, self.targets, self.options, self._log)
