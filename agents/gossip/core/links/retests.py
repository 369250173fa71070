"""Retests the links that are down, also those to failed nodes, in turn and at a bounded rate."""

from __future__ import annotations

import math
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.link import Link
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# Retests go out in batches, 12 a second at most: the 29 links of one of 30 nodes take 2.4 s.
BATCH: Final = 4
PAUSE_S: Final = 1 / 3


class Retests:
    """``check`` tests the link to a node, and ``next_at`` is when ``send_batch`` is due."""

    def __init__(
        self,
        graph: Graph,
        policy: LinkPolicy,
        check: Callable[[int, float], None],
        interval_s: float,
    ) -> None:
        self.next_at = math.inf
        # When the links that are recovering together can be expected to have done so.
        self.settled_at = -math.inf
        self._graph = graph
        self._policy = policy
        self._check = check
        self._interval_s = interval_s
        self._links: deque[Link] = deque()
        self._all_retested_at = -math.inf

    def add(self, link: Link, now: float) -> None:
        """Start retesting a link that has gone down."""
        self._links.append(link)
        self.next_at = min(self.next_at, now + PAUSE_S)

    def discard(self, link: Link) -> None:
        """Stop retesting a link."""
        if link in self._links:
            self._links.remove(link)

    def link_recovered(self, link: Link, now: float) -> None:
        """Retest all other links, because links rarely recover alone."""
        self.discard(link)
        longest_wait_s = 2 * self._policy.timeout_s
        if now - self._all_retested_at > self._interval_s + longest_wait_s:
            self._all_retested_at = now
            for address in sorted(other.route.target for other in self._links):
                self._check(address, now)
        quiet_at = now + 3 * self._policy.retry_s
        self.settled_at = min(quiet_at, self._all_retested_at + longest_wait_s)

    def send_batch(self, now: float) -> None:
        """Retest the next links."""
        for _ in range(min(BATCH, len(self._links))):
            link = self._links[0]
            self._links.rotate(-1)
            # Half a pause of slack lets a link that is nearly due join this batch.
            is_due = now - link.pinged_at > self._interval_s - PAUSE_S / 2
            if is_due and not self._is_retested_by_peer(link.route.target):
                self._check(link.route.target, now)
        # Retesting a large cut at the full rate would keep a busy host busy.
        are_many = len(self._links) > BATCH / PAUSE_S
        pause_s = PAUSE_S * (self._policy.patience if are_many else 1)
        self.next_at = now + pause_s if self._links else math.inf

    def _is_retested_by_peer(self, address: int) -> bool:
        """True for half of the links that both ends report as down; one end's pings suffice."""
        graph = self._graph
        peer_is_responsible = (address < graph.own) == bool((address + graph.own) % 2)
        if address not in graph.nodes or address in graph.cut_off:
            return False
        return peer_is_responsible and graph.own in graph.report(address).down
