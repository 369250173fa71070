"""Finds the neighbors that carry pod traffic, and those that send back less than they receive.

If a link loses packets, at least one of its ends receives fewer packets than it sends.  Many
healthy links look the same, so this only decides which links are tested first.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

# How long a neighbor may stay silent after a packet was sent to it.
SILENT_S: Final = 0.15
# The packets whose responses may still be under way at the time of an observation.
IN_FLIGHT: Final = 1


class Observation(NamedTuple):
    """The neighbors that were sent packets, that have returned fewer, and that are silent."""

    busy: list[int]
    unbalanced: list[int]
    silent: list[int]


@dataclass(slots=True)
class _Neighbor:
    sent: int = 0
    received: int = 0
    # How many more packets were sent than received recently.
    excess: int = 0
    silent_since: float | None = None


class TrafficWatch:
    """Compares the packet counters of one tunnel with their previous values."""

    def __init__(self, round_trip_s: Callable[[int], float]) -> None:
        """``round_trip_s`` returns the latency of the link to a neighbor."""
        self._round_trip_s = round_trip_s
        self._neighbors: dict[int, _Neighbor] = {}

    def observe(self, counters: Mapping[int, tuple[int, int]], now: float) -> Observation:
        """Take the packets sent to and received from each neighbor so far."""
        found = Observation([], [], [])
        known, self._neighbors = self._neighbors, {}
        for address, (sent, received) in counters.items():
            neighbor = self._neighbors[address] = known.get(address) or _Neighbor()
            has_sent = sent != neighbor.sent
            if has_sent:
                found.busy.append(address)
            excess = neighbor.excess + (sent - neighbor.sent) - (received - neighbor.received)
            if excess > IN_FLIGHT:
                found.unbalanced.append(address)
            neighbor.excess = min(max(excess, 0), IN_FLIGHT)
            if received != neighbor.received:
                neighbor.silent_since = None
            elif neighbor.silent_since is None:
                neighbor.silent_since = now if has_sent else None
            elif now - neighbor.silent_since >= SILENT_S + self._round_trip_s(address):
                neighbor.silent_since = None
                found.silent.append(address)
            neighbor.sent, neighbor.received = sent, received
        return found
