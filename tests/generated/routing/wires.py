"""What the links of a graph do to each packet on the pure core: drop it, queue it, or delay it."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import random

    from tests.generated.routing.graph import Graph, Link

# A slow node runs for this share of a pause between two pauses.
RUNNING_SHARE = 0.1


class Wires:
    """Queues have no limit: a transfer's window keeps them far below that of a real link."""

    def __init__(self, graph: Graph, rng: random.Random) -> None:
        self._graph = graph
        self._rng = rng
        # When each link with a rate has sent all packets in its queue.
        self._free_at: dict[Link, float] = {}

    def passes(self, link: Link, size: int, now: float) -> bool:
        """Decide whether an IP packet crosses a link."""
        graph = self._graph
        if graph.is_cut(link, now) or (link in graph.mtu and size > graph.mtu[link]):
            return False
        loss = graph.loss.get(link, graph.uniform_loss)
        return not loss or self._rng.random() >= loss

    def delay_s(self, link: Link, size: int, now: float) -> float:
        """Queue a packet that passes, and return the time that the graph adds to its journey."""
        graph = self._graph
        delay_s = graph.latency_s.get(link, 0.0)
        if not graph.has_varying_delays:
            return delay_s
        sent_at = self._next_run(link[0], now)
        if rate := graph.rates.get(link):
            starts_at = max(sent_at, self._free_at.get(link, 0.0))
            sent_at = self._free_at[link] = starts_at + 8 * size / rate
        if jitter_s := graph.jitter_s.get(link):
            delay_s += self._rng.uniform(0.0, jitter_s)
        return self._next_run(link[1], sent_at + delay_s) - now

    def _next_run(self, node: int, at: float) -> float:
        """Return the first time from ``at`` at which a node does not pause."""
        pause_s = self._graph.pauses_s.get(node)
        if pause_s is None:
            return at
        return at + max(0.0, pause_s - at % (pause_s * (1 + RUNNING_SHARE)))
