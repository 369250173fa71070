"""What the phases of an attempt have in common: options, results, and the repetition of probes."""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.probes.choices import (
    further_probes,
    has_untried_alternative,
    is_failure_certain,
    links_of,
    one_sided,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Container, Iterable, Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Exchange, Response
    from podwire.diagnosis.core.packets.exchanges import Probed
    from podwire.diagnosis.sender import Sender
    from podwire.diagnosis.targets import Targets

    # An address and a port.
    Server = tuple[str, int]
    # Sends one probe to each server.
    Send = Callable[[Sequence[Server]], Awaitable[list[Probed]]]


# A probe across two nodes takes about a millisecond; a TCP SYN is sent again after 1 s.
DEFAULT_TIMEOUT_S: Final = 1.0
# For a probe that was not dropped and may only be delayed, and for an HTTP response.
PATIENT_TIMEOUT_S: Final = 10.0
MAX_ENDPOINTS: Final = 128
# Endpoints of a larger Service are probed directly, unless these probes happen to reach them.
MAX_BALANCED: Final = 16
# The probes of a round, and of all rounds, with which untried choices are sought.
MAX_ROUND: Final = 32
MAX_PROBES: Final = 1536
# The most rounds of real connections, and the connections that measure a failure's share.
MAX_CONNECTION_ROUNDS: Final = 32
SHARE_CONNECTIONS: Final = 8
# The sample grows to this size before it shows that all connections fail despite an untried choice.
MAX_SHARE_CONNECTIONS: Final = 24
DNS_PORT: Final = 53


class Options(NamedTuple):
    """How to probe; without ``timeout_s``, delayed packets get more time."""

    timeout_s: float | None = None
    insecure: bool = False
    # Whether a fault or a link delays or loses some packets; either only makes probing longer.
    has_delay: bool = False
    has_loss: bool = False


@dataclass
class ProbeLog:
    """What the phases of an attempt have found so far."""

    probes: list[Probed] = field(default_factory=list)
    # What was not tried.
    notes: list[str] = field(default_factory=list)
    # What ``links_of`` and ``one_sided`` yield for the first probes, which later phases must cover.
    links: set[tuple[str, str]] = field(default_factory=set)
    # The share of failures in each phase.
    shares: list[float] = field(default_factory=lambda: [0.0])
    responses: list[Response] = field(default_factory=list)


class Phase:
    """Sends one kind of probes from a client, and adds its results to a log."""

    def __init__(self, sender: Sender, targets: Targets, options: Options, log: ProbeLog) -> None:
        self.sender = sender
        self.targets = targets
        self.options = options
        self.log = log
        self._timeout_s = options.timeout_s or DEFAULT_TIMEOUT_S
        self._patience_s = options.timeout_s or PATIENT_TIMEOUT_S

    async def _explore(
        self, first: Sequence[Probed], endpoint_counts: Mapping[Server, int], send: Send
    ) -> list[list[Probed]]:
        """Repeat probes until they have met every choice; return those of each server.

        ``first`` have already been sent, and ``endpoint_counts`` says how many endpoints to seek.
        """
        by_server: dict[Server, list[Probed]] = {server: [] for server in endpoint_counts}
        latest = first
        count = 0
        while latest:
            for probe in latest:
                by_server[probe.exchange.address, probe.exchange.port].append(probe)
            count += len(latest)
            wanted = _next_round(by_server, endpoint_counts)
            if not wanted:
                break
            if count >= MAX_PROBES:
                self.log.notes.append(f"some paths may be untried after {count} probes")
                break
            latest = await send(wanted[:MAX_ROUND])
        return list(by_server.values())

    def _may_be_delayed(self, probe: Probed) -> bool:
        """Return whether a probe that timed out may still be on its way."""
        is_held = self.options.has_delay or is_queued(probe)
        return is_held and probe.exchange.result == "timeout" and not probe.has_ended

    async def _cover(
        self, connects: Sequence[Exchange], use: Callable[[Exchange], Awaitable[list[Probed]]]
    ) -> list[Probed]:
        """Use connections until one fails, or they have met the choices that the SYNs have met.

        ``use`` opens a connection like one of ``connects``, and returns the probes sent on it.  The
        result has the probes of one connection to each endpoint, of a failed one if there is any.
        """
        untried = set(self.log.links)
        batch = connects
        connections: list[list[Probed]] = []
        for _ in range(MAX_CONNECTION_ROUNDS):
            connections += await asyncio.gather(*map(use, batch))
            probes = joined(connections)
            untried -= set(links_of(probes))
            for connection in connections:
                untried -= set(one_sided(connection[:1]))
            # A probe without steps shows no choice.
            has_steps = any(probe.exchange.steps or probe.handshake for probe in probes)
            # An error status is compared with those of the other endpoints.
            is_broken = has_failed([probe for probe in probes if not probe.exchange.http_status])
            if not untried or not has_steps or is_broken:
                break
            batch = _to_untried_endpoints(connects, untried) or connects
        if any(map(has_failed, connections)) and len(self.log.links) > 1:
            sample = repeated(connects, SHARE_CONNECTIONS)
            connections += await asyncio.gather(*map(use, sample))
            while (
                len(connections) < MAX_SHARE_CONNECTIONS
                and all(map(has_failed, connections))
                and has_untried_alternative(joined(connections), self.log.links)
            ):
                connections += await asyncio.gather(*map(use, sample))
        failing = list(filter(has_failed, connections))
        self.log.shares.append(len(failing) / len(connections))
        # A later entry replaces an earlier one: the last failed connection wins, or the first.
        by_endpoint = {}
        for connection in (*reversed(connections), *failing):
            if connection:
                by_endpoint[connection[0].exchange.endpoint] = connection
        return joined(by_endpoint.values())


def _next_round(
    by_server: Mapping[Server, Sequence[Probed]], endpoint_counts: Mapping[Server, int]
) -> list[Server]:
    """Return each server as often as it needs further probes."""
    all_failed = all(probe.exchange.failed for probe in joined(by_server.values()))
    is_decided = all_failed or any(map(is_failure_certain, by_server.values()))
    servers = []
    for server, probes in by_server.items():
        servers += [server] * further_probes(probes, endpoint_counts[server], is_decided=is_decided)
    return servers


def _to_untried_endpoints(
    connects: Sequence[Exchange], untried: Container[tuple[str, str]]
) -> list[Exchange]:
    return [connect for connect in connects if (connect.address, connect.endpoint) in untried]


def repeated[T](items: Sequence[T], at_least: int) -> list[T]:
    """Repeat all items equally often, so that there are at least so many."""
    return list(items) * math.ceil(at_least / len(items))


def joined(groups: Iterable[Sequence[Probed]]) -> list[Probed]:
    return list(chain.from_iterable(groups))


def is_queued(probe: Probed) -> bool:
    """Return whether a probe has passed a qdisc."""
    return any(step["event"] == "queue" for step in probe.exchange.steps)


def has_failed(probes: Sequence[Probed]) -> bool:
    return any(probe.exchange.failed for probe in probes)
