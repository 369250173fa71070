"""Chooses the nodes to exchange the state with when a partition ends.

Many links recover together, and one exchange with each side is enough.  It is unknown which nodes
are on the same side, so they are tried one at a time, and those that an exchange has brought back
are skipped.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.monitor import LinkMonitor
    from podwire.agents.gossip.core.links.policy import LinkPolicy
    from podwire.agents.gossip.core.streams import MemberRecord

# The time for an exchange to take effect, which includes the refutations and the link reports.
PAUSE_S: Final = 0.5
PAUSE_EACH_NODE_S: Final = 0.01


class Merges:
    """``next_at`` is when ``take`` is due."""

    def __init__(self, graph: Graph, links: LinkMonitor, policy: LinkPolicy) -> None:
        self.next_at = math.inf
        self._graph = graph
        self._links = links
        self._policy = policy
        # The neighbors whose links have recovered, in that order; each node is listed once at most.
        self._waiting: dict[int, None] = {}
        self._paused_until = -math.inf

    def link_recovered(self, address: int, now: float) -> None:
        """Take note of a neighbor that may be on another side of a partition."""
        if self._separated_node(address) is not None:
            self._waiting[address] = None
            self.next_at = max(now, self._paused_until)

    def take(self, now: float) -> MemberRecord | None:
        """Return the next neighbor that is still failed or without a path, if there is one."""
        record = None
        while self._waiting and record is None:
            address = next(iter(self._waiting))
            del self._waiting[address]
            if address not in self._links.down:
                record = self._separated_node(address)
        if record is not None:
            pause_s = PAUSE_S + PAUSE_EACH_NODE_S * len(self._graph.nodes)
            self._paused_until = now + pause_s * self._policy.patience
        self.next_at = self._paused_until if self._waiting else math.inf
        return record

    def _separated_node(self, address: int) -> MemberRecord | None:
        if address in self._graph.cut_off and address in self._graph.nodes:
            return self._graph.nodes[address]
        return self._graph.failed.get(address)
