"""Turns the results of the link tests into this node's report, at a bounded rate."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.report import NO_PROBLEMS, Report

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.monitor import LinkMonitor
    from podwire.agents.gossip.core.links.policy import LinkPolicy
    from podwire.agents.gossip.core.links.sizes import SizeMonitor
    from podwire.agents.gossip.core.links.tunnels import TunnelMonitor

# Every update costs a message to each node, so the pause between two grows with the cluster.
PAUSE_S: Final = 0.2
PAUSE_EACH_NODE_S: Final = 0.005
# Links that fail or recover together are advertised together, if they do so within this time.
COLLECT_S: Final = 0.005


class Advertiser:
    """``report`` is what this node advertises, and ``update_at`` is when ``update`` is due."""

    def __init__(
        self,
        graph: Graph,
        policy: LinkPolicy,
        links: LinkMonitor,
        tunnels: TunnelMonitor,
        sizes: SizeMonitor,
    ) -> None:
        self.report = NO_PROBLEMS
        self.update_at = math.inf
        self._policy = policy
        self._graph = graph
        self._links = links
        self._tunnels = tunnels
        self._sizes = sizes
        self._changed_at = -math.inf

    @property
    def has_changes(self) -> bool:
        """True if the tests have results that ``collect_changes`` has not seen yet."""
        return self._links.has_changes or self._tunnels.has_changes or self._sizes.has_changes

    def collect_changes(self, now: float) -> None:
        """Schedule an update if the tests have new results."""
        if self.has_changes:
            self._links.has_changes = self._tunnels.has_changes = self._sizes.has_changes = False
            pause_s = PAUSE_S + PAUSE_EACH_NODE_S * len(self._graph.nodes)
            self.update_at = min(self.update_at, max(now + COLLECT_S, self._changed_at + pause_s))

    def update(self, now: float) -> bool:
        """Update the report, unless more results are imminent; return whether it changed."""
        self.update_at = math.inf
        links, tunnels = self._links, self._tunnels
        if links.is_sweeping:
            return False
        if now < links.settled_at():
            self.update_at = links.settled_at()
            return False
        tunnels.drop_meaningless_tests()
        down = links.down_links()
        no_tunnel = tunnels.without_tunnel() - down
        costs = links.costs().items()
        flapping = frozenset(peer for peer, cost in costs if cost.is_flapping) - down - no_tunnel
        black_holes = self._sizes.black_holes() - down - no_tunnel
        lossy = flapping | ({peer for peer, cost in costs if cost.is_lossy} - down - no_tunnel)
        lossy |= black_holes
        no_forwarding = tunnels.not_forwarding() - down - no_tunnel - lossy
        slow = frozenset(peer for peer, cost in costs if cost.is_slow) - down
        report = Report(
            down,
            lossy,
            no_tunnel,
            no_forwarding,
            slow,
            flapping,
            black_holes,
            self._round_trips(down),
        )
        if report == self.report:
            return False
        self.report, self._changed_at = report, now
        return True

    def _round_trips(self, down: frozenset[int]) -> dict[int, int] | None:
        """Return the measurable round trips of the working links; None with another metric."""
        if not self._policy.measures_latency:
            return None
        return {
            peer: cost.round_trip_ms
            for peer, cost in self._links.costs().items()
            if cost.round_trip_ms and peer not in down
        }
