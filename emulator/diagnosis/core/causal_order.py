"""Merges the steps of machines whose clocks are unrelated into one sequence, ordered by cause.

Steps on one real machine share a clock.  An estimate of each clock's offset places them roughly, so
that latencies remain meaningful.  The packets decide the rest: none arrives before it was sent.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.host.control.node_messages import Step

MIN_TRANSIT_S: Final = 1e-6


class Offset(NamedTuple):
    """The range of the seconds that turn a machine's time into the caller's."""

    low: float = -math.inf
    high: float = math.inf

    def narrowed(self, asked_at: float, its_time: float, answered_at: float) -> Offset:
        """Include a reading of the clock; one that contradicts the others replaces them."""
        reading = Offset(asked_at - its_time, answered_at - its_time)
        both = Offset(max(self.low, reading.low), min(self.high, reading.high))
        return both if both.low <= both.high else reading

    @property
    def middle(self) -> float:
        return (self.low + self.high) / 2


def in_causal_order(
    steps: Iterable[Step],
    hosts: Mapping[str, str],
    offsets: Mapping[str, Offset],
    nics: Container[str],
) -> list[Step]:
    """Return one probe's steps, oldest first, with times on the caller's clock.

    ``hosts`` has the real machine of each node, and ``nics`` the names of the nodes' uplinks.
    """
    found: list[Step] = [
        {**step, "at": step["at"] + offsets[hosts[step["node"]]].middle} for step in steps
    ]
    found.sort(key=lambda step: step["at"])
    error_s = sum(each.high - each.low for each in offsets.values())
    causes = dict(_crossings(found, nics, error_s))
    queues: dict[str, deque[int]] = {}
    for index, step in enumerate(found):
        queues.setdefault(hosts[step["node"]], deque()).append(index)
    shifts = dict.fromkeys(queues, 0.0)
    times: dict[int, float] = {}

    def earliest(host: str) -> tuple[bool, float]:
        index = queues[host][0]
        at = found[index]["at"] + shifts[host]
        if index not in causes:
            return False, at
        if causes[index] not in times:
            return True, at
        return False, max(at, times[causes[index]] + MIN_TRANSIT_S)

    while waiting := [host for host, queue in queues.items() if queue]:
        host = min(waiting, key=earliest)
        _, at = earliest(host)
        index = queues[host].popleft()
        times[index], shifts[host] = at, at - found[index]["at"]
    return [{**found[index], "at": at} for index, at in times.items()]


def unreceived(steps: Sequence[Step], nics: Container[str]) -> list[Step]:
    """Return the transmissions of packets that no machine has recorded as received."""
    received = {_packet(step) for step in steps if _is_at_nic(step, "receive", nics)}
    return [steps[at] for at in _departures(steps, nics) if _packet(steps[at]) not in received]


def _crossings(
    steps: Sequence[Step], nics: Container[str], error_s: float
) -> Iterator[tuple[int, int]]:
    """Yield the index of each arrival at a node with that of its departure."""
    departures: dict[object, list[int]] = {}
    for index in _departures(steps, nics):
        departures.setdefault(_packet(steps[index]), []).append(index)
    counts = Counter[object]()
    for index, step in enumerate(steps):
        if _is_at_nic(step, "receive", nics):
            packet = _packet(step)
            sent = departures.get(packet, [])[counts[packet] :]
            # The second copy of a duplicate must not be taken for a later retransmission.
            if sent and steps[sent[0]]["at"] <= step["at"] + error_s:
                counts[packet] += 1
                yield index, sent[0]


def _departures(steps: Sequence[Step], nics: Container[str]) -> list[int]:
    """Return the indexes of the transmissions that the sender's link did not drop."""
    found: dict[int, None] = {}
    previous: dict[str, int] = {}
    for index, step in enumerate(steps):
        if _is_at_nic(step, "transmit", nics):
            found[index] = None
        elif step["event"] == "drop":
            found.pop(previous.get(step["node"], -1), None)
        previous[step["node"]] = index
    return [*found]


def _is_at_nic(step: Step, event: str, nics: Container[str]) -> bool:
    return step["event"] == event and step["netns"] == "root" and step["device"] in nics


def _packet(step: Step) -> object:
    headers = filter(None, (step["header"], step["outer"]))
    return step["direction"], *((h["src"], h["dst"], h["flags"], h["ttl"]) for h in headers)
