"""Merges the steps of hosts whose clocks are unrelated into one sequence, ordered by cause.

A *host* is a real computer, and the nodes on it share its clock.  An estimate of each clock's
``Offset`` places the steps roughly, so that latencies remain meaningful.  The packets decide the
rest: none arrives before it was sent.

Suppose that the estimates put a departure from host a at 2.0 s, and on host b its arrival at 1.9 s
and its delivery at 1.95 s.  Then b's estimate is wrong by at least 0.1 s.  The arrival moves to
just after 2.0 s, and all later steps of b move by the same amount: the delivery to 2.05 s.
"""

from __future__ import annotations

import math
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Mapping, Sequence

    from podwire.emulator.host.control.node_messages import Step

# An arrival that must move is placed this long after its departure.
MIN_TRANSIT_S: Final = 1e-6


class Offset(NamedTuple):
    """The range of the seconds that, added to a host's time, give the caller's."""

    low: float = -math.inf
    high: float = math.inf

    def narrowed(self, asked_at: float, its_time: float, answered_at: float) -> Offset:
        """Include a reading of the clock; one that contradicts the others replaces them."""
        reading = Offset(asked_at - its_time, answered_at - its_time)
        both = Offset(max(self.low, reading.low), min(self.high, reading.high))
        return both if both.low <= both.high else reading

    @property
    def middle(self) -> float:
        """The best estimate."""
        return (self.low + self.high) / 2


class _Turn(NamedTuple):
    """When a host's next step can happen; the smallest turn of all hosts is taken first."""

    # True for an arrival whose departure has no place yet.
    must_wait: bool
    at: float


def in_causal_order(
    steps: Iterable[Step],
    hosts: Mapping[str, str],
    offsets: Mapping[str, Offset],
    nics: Container[str],
) -> list[Step]:
    """Return one probe's steps, oldest first, with times on the caller's clock.

    ``hosts`` has the host of each node, and ``nics`` the names of the nodes' uplinks.
    """
    estimated: list[Step] = []
    for step in steps:
        offset = offsets[hosts[step["node"]]]
        estimated.append({**step, "at": step["at"] + offset.middle})
    estimated.sort(key=lambda step: step["at"])
    error_s = sum(offset.high - offset.low for offset in offsets.values())
    departure_of = _match_arrivals(estimated, nics, error_s)

    # The steps of each host keep their order.  From here on, a step is its index in ``estimated``.
    queues: dict[str, deque[int]] = {}
    for index, step in enumerate(estimated):
        queues.setdefault(hosts[step["node"]], deque()).append(index)
    # How far the steps of each host have had to move so far.
    shifts = dict.fromkeys(queues, 0.0)
    # The final time of each step that has its place, in the final order.
    placed: dict[int, float] = {}

    def next_turn(host: str) -> _Turn:
        index = queues[host][0]
        at = estimated[index]["at"] + shifts[host]
        departure = departure_of.get(index)
        if departure is None:
            return _Turn(must_wait=False, at=at)
        if departure not in placed:
            return _Turn(must_wait=True, at=at)
        return _Turn(must_wait=False, at=max(at, placed[departure] + MIN_TRANSIT_S))

    while queues:
        host = min(queues, key=next_turn)
        at = next_turn(host).at
        index = queues[host].popleft()
        placed[index] = at
        shifts[host] = at - estimated[index]["at"]
        if not queues[host]:
            del queues[host]
    return [{**estimated[index], "at": at} for index, at in placed.items()]


def unreceived(steps: Sequence[Step], nics: Container[str]) -> list[Step]:
    """Return the transmissions of packets that no machine has recorded as received."""
    received = {_identity(step) for step in steps if _is_at_nic(step, "receive", nics)}
    missing = []
    for index in _departures(steps, nics):
        if _identity(steps[index]) not in received:
            missing.append(steps[index])
    return missing


def _match_arrivals(steps: Sequence[Step], nics: Container[str], error_s: float) -> dict[int, int]:
    """Return the index of its departure for the index of each arrival at a node.

    Retransmissions look the same, so the first arrival of a packet belongs to its first departure,
    and so on.  ``error_s`` is the most by which two estimated times can be off.
    """
    unmatched: dict[object, deque[int]] = {}
    for index in _departures(steps, nics):
        unmatched.setdefault(_identity(steps[index]), deque()).append(index)

    departure_of = {}
    for index, step in enumerate(steps):
        if not _is_at_nic(step, "receive", nics):
            continue
        departures = unmatched.get(_identity(step))
        # The second copy of a duplicate must not be taken for a later retransmission.
        if departures and steps[departures[0]]["at"] <= step["at"] + error_s:
            departure_of[index] = departures.popleft()
    return departure_of


def _departures(steps: Sequence[Step], nics: Container[str]) -> list[int]:
    """Return the indexes of the transmissions that the sender's link did not drop."""
    departures: set[int] = set()
    previous_step_of: dict[str, int] = {}
    for index, step in enumerate(steps):
        node = step["node"]
        if _is_at_nic(step, "transmit", nics):
            departures.add(index)
        elif step["event"] == "drop" and node in previous_step_of:
            departures.discard(previous_step_of[node])
        previous_step_of[node] = index
    return sorted(departures)


def _is_at_nic(step: Step, event: str, nics: Container[str]) -> bool:
    return step["event"] == event and step["netns"] == "root" and step["device"] in nics


def _identity(step: Step) -> object:
    """Return a value that is equal for a packet's departure and arrival, but not on other links."""
    identity: list[object] = [step["direction"]]
    for header in (step["header"], step["outer"]):
        if header:
            identity.append((header["src"], header["dst"], header["flags"], header["ttl"]))
    return tuple(identity)
