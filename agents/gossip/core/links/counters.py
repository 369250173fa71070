"""Corrects a tunnel's counters for each neighbor, for packets that the node's own firewall drops.

Those counters come from conntrack, which counts an incoming packet before the firewall sees it, and
may never record an outgoing one that the firewall drops.  The tunnel device counts only the totals,
but on the pods' side of the firewall.  If the two disagree, it is unknown which neighbor is
affected, so all candidates are made to look silent, and are then tested.
"""

from __future__ import annotations

import math
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

# Sent packets that no neighbor accounts for cost a test of each idle one, at most this often.
UNEXPLAINED_PAUSE_S: Final = 2.0


class Reading(NamedTuple):
    """Packets sent and received so far: by the ``device``, and for each neighbor that had any."""

    device: tuple[int, int]
    neighbors: Mapping[int, tuple[int, int]]


class CorrectedCounters:
    """The counters of one tunnel."""

    def __init__(self) -> None:
        self._last = Reading((0, 0), {})
        self._sent: Counter[int] = Counter()
        self._received: Counter[int] = Counter()
        self._unexplained_at = -math.inf

    def update(
        self, reading: Reading, nodes: Collection[int], now: float
    ) -> dict[int, tuple[int, int]]:
        """Take a reading, and return the counters of those ``nodes`` that were sent packets."""
        last, self._last = self._last, reading
        sent: dict[int, int] = {}
        received: dict[int, int] = {}
        for node, counts in reading.neighbors.items():
            sent[node], received[node] = _increase(last.neighbors.get(node, (0, 0)), counts)
        device_sent, device_received = _increase(last.device, reading.device)
        if sum(received.values()) <= device_received:
            self._received.update(received)
        is_due = now - self._unexplained_at >= UNEXPLAINED_PAUSE_S
        if is_due and sum(sent.values()) < device_sent:
            self._unexplained_at = now
            sent = {node: sent.get(node) or 1 for node in nodes}
        self._sent.update(sent)
        return {
            node: (count, self._received[node])
            for node, count in self._sent.items()
            if node in nodes
        }


def _increase(before: tuple[int, int], after: tuple[int, int]) -> tuple[int, int]:
    """Return what two counters have counted; they restart at 0 if their owner is recreated."""
    if after[0] < before[0] or after[1] < before[1]:
        return after
    return after[0] - before[0], after[1] - before[1]
