"""Applies impairments to packets: when each one arrives, and in which state."""

from __future__ import annotations

import heapq
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.wire import ip, ipv4, ipv6

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable

    from podwire.emulator.net.faults import Impairment

# Packets in flight on one link; netem's default limit.  More are dropped.
MAX_WAITING: Final = 1000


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
        """As in netem, the rate follows the delay, so jitter reorders only without a rate."""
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


def certain_drop(links: Iterable[ImpairedLink], size: int) -> Drop | None:
    """Return the Drop that ``traverse`` gives every packet of this size; changes nothing."""
    return next((_lost_on(link) for link in links if link.blocks(size)), None)


def _lost_on(link: ImpairedLink) -> Drop:
    reason, origin = link.impairment.reason, link.impairment.origin
    return Drop(DropReason.LINK_BROKEN, reason, origin=origin, note=reason)
