"""What a bad link does to packets, in the terms of tc-netem(8)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import random

    from podwire.emulator.net.faults import Impairment

# Packets on their way over one link; netem's own default.  More are lost.
MAX_WAITING: Final = 1000
# A bit flips behind the IPv4 header, so that the packet arrives and its checksum is wrong.
_IPV4_HEADER: Final = 20


class ImpairedLink:
    """One link with an impairment: when each packet arrives, and how."""

    def __init__(self, impairment: Impairment, rng: random.Random) -> None:
        self.impairment = impairment
        self._rng = rng
        # When the packet that was sent last has left, as the rate has it.
        self._free_at = 0.0
        self._arrivals: list[float] = []

    def carry(self, packet: bytes, now: float) -> list[tuple[float, bytes]]:
        """When the packet arrives; nothing if it gets lost, twice if it is duplicated."""
        link, chance = self.impairment, self._chance
        if chance(link.loss):
            return []
        if chance(link.corrupt):
            packet = self._flip_a_bit(packet)
        found = [(self._arrival(len(packet), now), packet)]
        if chance(link.duplicate):
            found.append((self._arrival(len(packet), now), packet))
        self._arrivals = [at for at in self._arrivals if at > now]
        room = MAX_WAITING - len(self._arrivals)
        found = found[:room]
        self._arrivals += [at for at, _ in found if at > now]
        return found

    def _chance(self, percent: float) -> bool:
        return percent > 0 and self._rng.random() * 100 < percent

    def _arrival(self, size: int, now: float) -> float:
        link = self.impairment
        sent_at = now
        if link.rate:
            sent_at = self._free_at = max(now, self._free_at) + size * 8 / link.rate
        if self._chance(link.reorder):
            return sent_at
        late = link.delay_s
        if link.jitter_s:
            late += self._rng.uniform(-link.jitter_s, link.jitter_s)
        return sent_at + max(0.0, late)

    def _flip_a_bit(self, packet: bytes) -> bytes:
        if len(packet) <= _IPV4_HEADER:
            return packet
        changed = bytearray(packet)
        changed[self._rng.randrange(_IPV4_HEADER, len(packet))] ^= 1 << self._rng.randrange(8)
        return bytes(changed)
