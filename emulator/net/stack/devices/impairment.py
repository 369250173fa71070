"""Applies impairments to packets: when each one arrives, and in which state."""

from __future__ import annotations

import heapq
import math
from itertools import pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.wire import ip, ipv4, ipv6

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable, Sequence

    from podwire.emulator.net.faults import Impairment

# Packets in flight on one link; netem's default limit.  More are dropped.
MAX_WAITING: Final = 1000
# The longest time for which a rate limit carries a burst.  Delivering each segment of a batch by
# itself would cost a timer and an ACK for each.  Linux's TCP gives netem packets of this length:
# a millisecond at its pacing rate, which is up to twice the actual one (tcp_tso_autosize).
MAX_BURST_S: Final = 0.002
# The rounding error of arrival times.
_PRECISION_S: Final = 1e-7


class Burst(NamedTuple):
    """The packets ``first`` to ``stop - 1`` of a batch, which arrive together.

    If a bit was flipped, the burst has one packet, and ``corrupted`` has its bytes.
    """

    at: float
    first: int
    stop: int
    corrupted: bytes = b""


class ImpairedLink:
    """One impairment, with the state of its queue."""

    def __init__(
        self, impairment: Impairment, rng: random.Random, limit: int = MAX_WAITING
    ) -> None:
        self.impairment = impairment
        self.limit = limit
        self._rng = rng
        # When the rate limit lets the next packet start.
        self._free_at = 0.0
        # A heap of the arrival times of the packets in flight, which ``limit`` bounds.
        self._arrivals: list[float] = []

    def carry(
        self, packet: bytes, now: float, overhead: int = 0, *, is_urgent: bool = False
    ) -> list[tuple[float, bytes]]:
        """Return the arrivals of a packet: none if it is dropped, two if it is duplicated.

        ``overhead`` is the difference between the IP packet on the link and ``packet``.  An urgent
        packet does not wait for the rate limit.
        """
        link, chance = self.impairment, self._chance
        size = len(packet) + overhead
        if 0 < link.mtu < size or chance(link.loss):
            return []
        if chance(link.corrupt):
            packet = self._flip_a_bit(packet)
        waiting = self._arrivals
        while waiting and waiting[0] <= now:
            heapq.heappop(waiting)
        found = []
        for _ in range(2 if chance(link.duplicate) else 1):
            if len(waiting) < self.limit:
                at = self._arrival(size, now, is_urgent=is_urgent)
                heapq.heappush(waiting, at)
                found.append((at, packet))
        return found

    def is_busy(self, now: float) -> bool:
        """Report whether packets wait for the rate limit."""
        return self._free_at > now

    def blocks(self, size: int) -> bool:
        """Report whether every IP packet of this size is dropped."""
        return self.impairment.loss == 100 or 0 < self.impairment.mtu < size

    def _chance(self, percent: float) -> bool:
        return percent > 0 and self._rng.random() * 100 < percent

    def _arrival(self, size: int, now: float, *, is_urgent: bool) -> float:
        """Return when a packet of ``size`` bytes arrives, and reserve its time on a limited link.

        As in netem, the rate follows the delay, so jitter reorders only without a rate.
        """
        link = self.impairment
        if self._chance(link.reorder):
            return now
        latency_s = link.delay_s
        if link.jitter_s:
            latency_s += self._rng.uniform(-link.jitter_s, link.jitter_s)
        at = now + max(0.0, latency_s)
        if link.rate and not is_urgent:
            at = self._free_at = max(at, self._free_at) + size * 8 / link.rate
        return at

    def _flip_a_bit(self, packet: bytes) -> bytes:
        """Flip a bit behind the IP header, so that the packet arrives with a wrong checksum."""
        start = ipv6.HEADER_LEN if packet and ip.is_ipv6(packet) else ipv4.HEADER_LEN
        if len(packet) <= start:
            return packet
        changed = bytearray(packet)
        changed[self._rng.randrange(start, len(packet))] ^= 1 << self._rng.randrange(8)
        return bytes(changed)


def traverse(
    links: Iterable[ImpairedLink],
    packet: bytes,
    now: float,
    overhead: int = 0,
    *,
    is_urgent: bool = False,
) -> list[tuple[float, bytes]] | Drop:
    """Pass a packet through several impairments; a Drop names the one that dropped it."""
    arriving = [(now, packet)]
    for link in links:
        arriving = [
            each
            for at, data in arriving
            for each in link.carry(data, at, overhead, is_urgent=is_urgent)
        ]
        if not arriving:
            return _lost_on(link)
    return arriving


def schedule(
    links: Sequence[ImpairedLink],
    sizes: Sequence[int],
    read: Callable[[int], bytes],
    now: float,
    *,
    is_urgent: bool = False,
) -> tuple[list[Burst], dict[int, Drop]]:
    """Pass a batch through impairments; return what arrives when, and the drops by position.

    Each packet has its own fate.  ``sizes`` are the lengths of the IP packets on the link.
    ``read`` returns the packet at a position, and is called only if a link may corrupt it.
    """
    corrupts, slowest = False, math.inf
    for link in links:
        corrupts = corrupts or link.impairment.corrupt > 0
        slowest = min(slowest, link.impairment.rate or math.inf)
    bursts: list[Burst] = []
    drops: dict[int, Drop] = {}
    # The arrivals of intact packets that follow each other without a pause, from ``first`` on.
    first, train = 0, list[float]()
    for position, size in enumerate(sizes):
        packet = read(position) if corrupts else b""
        arriving = traverse(links, packet, now, size - len(packet), is_urgent=is_urgent)
        if isinstance(arriving, Drop):
            drops[position] = arriving
            continue
        for at, data in arriving:
            is_next = data is packet and position == first + len(train)
            if train and not (is_next and 0 <= at - train[-1] <= size * 8 / slowest + _PRECISION_S):
                bursts += _bursts_of(first, train)
                train = []
            if data is not packet:
                bursts.append(Burst(at, position, position + 1, data))
                continue
            if not train:
                first = position
            train.append(at)
    return bursts + _bursts_of(first, train), drops


def _bursts_of(first: int, arrivals: list[float]) -> list[Burst]:
    """Divide consecutive packets into bursts, each of which arrives with its last packet.

    The bursts are equal: TCP sends as much as was acknowledged, so a small rest would stay small.
    """
    count = len(arrivals)
    if count < 2:
        return [Burst(arrivals[0], first, first + 1)] if arrivals else []
    interval_s = (arrivals[-1] - arrivals[0]) / (count - 1)
    largest = max(1, int(MAX_BURST_S / interval_s)) if interval_s else count
    parts = math.ceil(count / largest)
    bounds = [count * part // parts for part in range(parts + 1)]
    return [
        Burst(arrivals[stop - 1], first + start, first + stop) for start, stop in pairwise(bounds)
    ]


def certain_drop(links: Iterable[ImpairedLink], size: int) -> Drop | None:
    """Return the Drop that ``traverse`` gives every packet of this size; changes nothing."""
    return next((_lost_on(link) for link in links if link.blocks(size)), None)


def _lost_on(link: ImpairedLink) -> Drop:
    reason, origin = link.impairment.reason, link.impairment.origin
    return Drop(DropReason.LINK_BROKEN, reason, origin=origin, note=reason)
