"""Ends the wait for a silent link early, if its two ends can still talk through a third node.

A node whose pod packets and pings get no response sends its peer a *notice* through that witness,
and repeats it after half a timeout unless it has heard anything over the link.  The peer pings
from the first notice on.  If it has heard nothing either by the second, the link is down:

- Both processes run, so no stall explains the silence.
- Of a round trip that the timeout tolerates, one direction takes at most half.  So no such delay
  explains it either, whereas one end alone could not distinguish a delay from a cut.

If the link is *hurried*, the wait is short enough for TCP's first retransmission.  A sudden delay
can then cause a false verdict, whose detour through the witness loses no packet.

A witness's own link may have broken at the same time, so several carry a copy of each notice.  The
copies have the same sequence number, so that a late one is not mistaken for the repetition.
"""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.links.link import Route

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.link import Link
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# The wait between two notices, in retries.  The peer accepts a little less, to allow for jitter.
WAIT_RETRIES: Final = 2.9
HURRIED_WAIT_RETRIES: Final = 0.6
ACCEPTED_RETRIES: Final = 0.45
# Enough for one more cut.  Each witness also costs messages while a healthy flow is one-way.
MAX_WITNESSES: Final = 2


class _Notice(NamedTuple):
    routes: list[Route]
    sent_at: float
    repeat_at: float


class Witnesses:
    """Sends notices with ``send``, at most one outstanding per link, and handles the peers'."""

    def __init__(
        self, graph: Graph, policy: LinkPolicy, send: Callable[[list[Route]], None]
    ) -> None:
        self._graph = graph
        self._policy = policy
        self._send = send
        self._notices: dict[Link, _Notice] = {}

    def of_link_to(self, peer: int) -> list[int]:
        """Return the first few nodes that have good links to both this node and ``peer``."""
        graph = self._graph
        candidates = (
            node
            for node in sorted(graph.nodes.keys() - graph.suspected - {graph.own, peer})
            if graph.is_clean(graph.own, node) and graph.is_clean(node, peer)
        )
        return list(itertools.islice(candidates, MAX_WITNESSES))

    def notify_peer(self, link: Link, family: int, now: float) -> None:
        """Send the first notice, through the tunnel of an IP family, if there is a witness."""
        if link in self._notices or link.shows_loss:
            return
        peer = link.route.target
        if routes := [Route(peer, node, family) for node in self.of_link_to(peer)]:
            retries = HURRIED_WAIT_RETRIES if link.is_hurried(now) else WAIT_RETRIES
            wait_s = self._wait_s(link, retries)
            self._notices[link] = _Notice(routes, now, now + wait_s)
            self._send(routes)

    def take_notice(self, link: Link, seq: int, now: float) -> bool:
        """Handle a notice from a link's peer, and return whether it proves the link down."""
        if link.notified_at <= link.heard_at:
            link.notified_at, link.notice_seq = now, seq
        has_waited = now - link.notified_at >= self._wait_s(link, ACCEPTED_RETRIES)
        return has_waited and seq > link.notice_seq and not link.shows_loss

    def _wait_s(self, link: Link, retries: float) -> float:
        return retries * self._policy.retry_s * self._policy.patience + link.round_trip_s

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        return min((notice.repeat_at for notice in self._notices.values()), default=math.inf)

    def handle_timer(self, now: float) -> None:
        """Repeat the notices about the links that are still silent."""
        for link, notice in list(self._notices.items()):
            if link.heard_at >= notice.sent_at:
                del self._notices[link]
            elif notice.repeat_at <= now:
                del self._notices[link]
                self._send(notice.routes)
