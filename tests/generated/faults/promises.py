"""What the manual promises for the messages that pass some faults, and whether they kept it (pure).

Counts are compared with the exact binomial distribution.  Nothing may arrive early on any clock;
only virtual time also has upper bounds, because a busy host can delay anything.
"""

from __future__ import annotations

import itertools
import math
from collections import Counter, defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.generated.faults.traffic import Leg

# The probability that one comparison of a count fails by chance.
FALSE_ALARM: Final = 1e-8
# The latency of a healthy path in virtual time, and the precision of ping's output.
SLACK_S: Final = 0.002
# The share of a packet that no checksum covers, such as the headers inside a tunnel.
UNPROTECTED: Final = 0.15


class Effect(NamedTuple):
    """The settings of one fault, with the names and units of ``Cluster.impair``."""

    loss: float = 0
    delay: float = 0
    jitter: float = 0
    rate: int = 0
    duplicate: float = 0
    reorder: float = 0
    corrupt: float = 0
    mtu: int = 0
    port: int = 0
    # Of tbf, in bytes.
    burst: int = 0
    queue_bytes: int = 0
    # Of netem.
    queue_packets: int = 0


class Bounds(NamedTuple):
    low: float
    high: float


class Wire(NamedTuple):
    """One message on the impaired link."""

    packets: int
    # The bytes of all its packets, and of the largest one.
    total: Bounds
    largest: Bounds
    # What the cluster itself may send over the link during a measurement.
    other_bytes: int


def is_plausible(count: int, trials: int, probability: Bounds) -> bool:
    """Return whether a count of independent events fits some probability within the bounds."""

    def chance(counts: range, p: float) -> float:
        return sum(math.comb(trials, k) * p**k * (1 - p) ** (trials - k) for k in counts)

    at_most = chance(range(count + 1), probability.low)
    return min(at_most, chance(range(count, trials + 1), probability.high)) >= FALSE_ALARM


@dataclass(frozen=True)
class Promise:
    """The effects that the messages of one leg suffer, in their order."""

    effects: Sequence[Effect]
    wire: Wire
    is_virtual: bool

    @property
    def blocks(self) -> bool:
        """True if no message can arrive."""
        return any(e.loss == 100 or 0 < e.mtu < self.wire.largest.low for e in self.effects)

    @property
    def loses(self) -> bool:
        """True if some messages may not arrive."""
        return self.blocks or self._overflows or any(e.loss or e.corrupt for e in self.effects)

    @property
    def longest_delay_s(self) -> float:
        return sum(each.delay + each.jitter for each in self.effects)

    @property
    def _overflows(self) -> bool:
        return any(each.queue_bytes or each.queue_packets for each in self.effects)

    @property
    def _reorders(self) -> bool:
        return any(each.jitter or each.reorder for each in self.effects)

    def broken_by_datagrams(self, leg: Leg) -> Iterator[str]:
        """Yield the differences of a leg of UDP or ping."""
        if self._overflows:
            yield from self._overflow(leg)
            return
        yield from self._copies(leg)
        yield from self._order(leg)
        yield from self._too_early(leg)
        yield from self._spread(leg)
        if self.is_virtual:
            yield from self._too_late(leg, leg.arrivals)

    def broken_by_stream(self, leg: Leg, healed_at: float) -> Iterator[str]:
        """Yield the differences of a leg of TCP, which repairs everything but takes time for it."""
        if [number for number, _ in leg.arrivals] != [*leg.sent]:
            yield f"{len(leg.arrivals)} of {len(leg.sent)} messages arrived, or in another order"
        during = [(number, at) for number, at in leg.arrivals if at < healed_at]
        exposed = sum(at < healed_at - SLACK_S for at in leg.sent.values())
        if self.blocks:
            if during:
                yield f"{len(during)} messages passed the fault"
        elif not self.loses:
            yield from self._too_early(leg)
            if self.is_virtual and not self._reorders:
                # Later messages also wait for the congestion window.
                is_one_packet = self.wire.packets == 1
                yield from self._too_late(leg, during[:1] if is_one_packet else [])
        elif self.is_virtual and (1 - self._shares(1 - UNPROTECTED)[0]) ** exposed < FALSE_ALARM:
            latest = self.longest_delay_s + SLACK_S
            if all(at - leg.sent[number] < latest for number, at in leg.arrivals):
                yield "no message waited for a retransmission"

    def _shares(self, harm: float) -> dict[int, float]:
        """Return the probability of each number of copies, if this share of bit errors is fatal."""
        shares = {0 if self.blocks else 1: 1.0}
        for effect in self.effects:
            kept = (
                (1 - effect.loss / 100) * (1 - harm * effect.corrupt / 100)
            ) ** self.wire.packets
            # Reassembly discards the copies of fragments.
            twice = effect.duplicate / 100 if self.wire.packets == 1 else 0
            outcomes = ((0, 1 - kept), (1, kept * (1 - twice)), (2, kept * twice))
            after: dict[int, float] = defaultdict(float)
            for copies, share in shares.items():
                for each in itertools.product(outcomes, repeat=copies):
                    after[sum(n for n, _ in each)] += share * math.prod(p for _, p in each)
            shares = after
        return shares

    def _copies(self, leg: Leg) -> Iterator[str]:
        copies = Counter(number for number, _ in leg.arrivals)
        seen = Counter(copies[number] for number in leg.sent)
        extremes = self._shares(1), self._shares(1 - UNPROTECTED)
        for times in sorted({*seen, *extremes[0]}):
            promised = Bounds(*sorted(min(each.get(times, 0), 1) for each in extremes))
            if not is_plausible(seen[times], len(leg.sent), promised):
                share = f"{seen[times]} of {len(leg.sent)} messages"
                yield f"{share} arrived {times} times, instead of {promised.high:.0%}"

    def _order(self, leg: Leg) -> Iterator[str]:
        numbers = [number for number, _ in leg.arrivals]
        if numbers != sorted(numbers) and not self._reorders:
            yield "messages overtook each other"
        if numbers == sorted(numbers) and self._reorders and self.wire.packets == 1:
            yield "no message overtook another"

    def _too_early(self, leg: Leg) -> Iterator[str]:
        earliest = _arrival_times(self.effects, leg.sent, self.wire.total.low, -1)
        for number, at in leg.arrivals:
            if at < earliest[number] - SLACK_S:
                yield _latency(at, earliest[number], leg.sent[number], "at least")
                return

    def _too_late(self, leg: Leg, arrivals: Sequence[tuple[int, float]]) -> Iterator[str]:
        latest = _arrival_times(self.effects, leg.sent, self.wire.total.high, +1)
        other_bytes = self.wire.other_bytes
        slack_s = SLACK_S + sum(other_bytes * 8 / each.rate for each in self.effects if each.rate)
        for number, at in arrivals:
            if at > latest[number] + slack_s:
                yield _latency(at, latest[number], leg.sent[number], "at most")
                return

    def _spread(self, leg: Leg) -> Iterator[str]:
        """Compare how many messages are faster than some points within the range of one effect."""
        if len(self.effects) != 1 or not self._reorders:
            return
        [effect] = self.effects
        skips, jitter = effect.reorder / 100, effect.jitter

        def share_below(latency_s: float) -> float:
            delayed = (latency_s - effect.delay + jitter) / (2 * jitter) if jitter else 0
            return (skips + (1 - skips) * min(max(delayed, 0), 1)) ** self.wire.packets

        points = (effect.delay - jitter / 2, effect.delay + jitter / 2)
        for point in points if jitter else (effect.delay / 2,):
            count = sum(at - leg.sent[number] < point for number, at in leg.arrivals)
            least = share_below(point - SLACK_S) if self.is_virtual else 0
            promised = Bounds(least, share_below(point + SLACK_S))
            if not is_plausible(count, len(leg.arrivals), promised):
                share = f"{count} of {len(leg.arrivals)} messages"
                yield f"{share} took less than {point:g} s, instead of {share_below(point):.0%}"

    def _overflow(self, leg: Leg) -> Iterator[str]:
        most, least = (len(_arrival_times(self.effects, leg.sent, n, 0)) for n in self.wire.total)
        others = 1 + self.wire.other_bytes / self.wire.total.low
        if not least - others <= len(leg.arrivals) <= most + 1:
            yield f"{len(leg.arrivals)} messages fitted into the queue, not {least} to {most}"


def _latency(at: float, bound: float, sent_at: float, relation: str) -> str:
    return f"a message took {at - sent_at:.4f} s, instead of {relation} {bound - sent_at:.4f} s"


def _arrival_times(
    effects: Sequence[Effect], sent: dict[int, float], size: float, side: int
) -> dict[int, float]:
    """Return when the messages that fit into the queues arrive: earliest (-1) or latest (+1)."""
    for effect in effects:
        delay = 0 if effect.reorder and side < 0 else max(effect.delay + side * effect.jitter, 0)
        byte_s = 8 / effect.rate if effect.rate else 0
        free_at, arrivals = -math.inf, {}
        capacity = effect.queue_packets or effect.queue_bytes // size
        for number, at in sent.items():
            if capacity and sum(each > at for each in arrivals.values()) >= capacity:
                continue
            free_at = max(at, free_at) + size * byte_s
            arrivals[number] = max(at, free_at - effect.burst * byte_s) + delay
        sent = arrivals
    return sent
