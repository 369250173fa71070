"""The link tests of one gossip node, n1, against neighbors whose behavior a test chooses.

With the default timeout of 0.65 s, an unanswered ping is repeated after 0.1 s.
"""

from __future__ import annotations

import heapq
import math
from collections import Counter
from typing import TYPE_CHECKING

from podwire.agents.gossip.core.links.graph import Graph
from podwire.agents.gossip.core.links.monitor import LinkMonitor
from podwire.agents.gossip.core.links.pinger import Pinger
from podwire.agents.gossip.core.links.policy import LinkPolicy
from podwire.agents.gossip.core.links.sizes import SizeMonitor
from podwire.agents.gossip.core.links.tunnels import TunnelMonitor
from tests.support.networks.gossip_values import LAN, drain, node

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.link import Link, Route
    from podwire.agents.gossip.core.streams import MemberRecord

ROUND_TRIP_S = 0.001
UP, LOSSY, DOWN = "up", "lossy", "down"


def state_of(link: Link) -> str:
    if not link.is_up:
        return DOWN
    return LOSSY if link.estimate.cost.is_lossy else UP


def graph_of(size: int, *records: MemberRecord, own: int = 1) -> Graph:
    """Return a full mesh of nodes 1 to ``size``, with some records replaced and paths computed."""
    graph = Graph(own)
    for record in (*map(node, range(1, size + 1)), *records):
        graph.update(record.name, record)
    graph.compute_paths()
    return graph


class Neighborhood:
    """Runs a link monitor and a tunnel monitor, and records what they send and report."""

    def __init__(self, size: int = 4, *records: MemberRecord) -> None:
        self.now = 0.0
        # The neighbors that answer no ping, that miss every third one, and that answer late.
        self.silent: set[int] = set()
        self.lossy: set[int] = set()
        self.delays: dict[int, float] = {}
        # The routes through tunnels that drop all pings.
        self.blocked: set[Route] = set()
        # The routes that drop full-sized pings, and the times of all such pings.
        self.black_holes: set[Route] = set()
        self.full_sized_at: list[float] = []
        self.accused_by_others: set[int] = set()

        self.pings: list[tuple[float, Route]] = []
        self.notified: list[Route] = []
        self.notices: list[tuple[float, Route]] = []
        self.answered: set[int] = set()
        self.overdue: dict[int, float] = {}
        self.recovered: list[int] = []

        self.graph = graph_of(size, *records)
        self.policy = LinkPolicy.of(LAN)
        self.pinger = Pinger(self._send)
        self.links = LinkMonitor(self.graph, self.pinger, self.policy, self, retest_interval_s=1.0)
        self.tunnels = TunnelMonitor(
            self.graph,
            self.pinger,
            self.policy,
            self.links,
            notify_relay=self.notified.append,
            interval_s=1.0,
        )
        self.sizes = SizeMonitor(self.graph, self.policy, self.links, self._send_sized)
        self._acks: list[tuple[float, int]] = []
        self._counts: Counter[int] = Counter()

    def update(self, *records: MemberRecord) -> None:
        for record in records:
            self.graph.update(record.name, record)
        self.graph.compute_paths()

    def cut(self, *neighbors: int) -> None:
        """Silence neighbors, and run until their links are down and the sweep is over."""
        self.silent.update(neighbors)
        for neighbor in neighbors:
            self.links.check(neighbor, self.now)
        self.run(0.8)

    def degrade(self, neighbor: int) -> None:
        """Run until the link to a neighbor has just been found lossy."""
        self.lossy.add(neighbor)
        self.links.measure(neighbor, self.now)
        for _ in range(500):
            self.run(0.01)
            if neighbor in self.links.lossy:
                return
        raise AssertionError(f"the link to {neighbor} is not lossy")

    def advertised(self, quality: str) -> set[int]:
        """Return the neighbors whose cost is "lossy", "flapping" or "slow"."""
        return {peer for peer, cost in self.links.costs().items() if getattr(cost, f"is_{quality}")}

    def pinged(self) -> list[int]:
        """Return the targets of the pings since the last call."""
        return [route.target for _, route in drain(self.pings)]

    def take_changes(self) -> bool:
        """Return whether a monitor has flagged changes since the last call."""
        has_changes = self.links.has_changes or self.tunnels.has_changes
        self.links.has_changes = self.tunnels.has_changes = False
        return has_changes

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        parts = (self.links, self.tunnels, self.pinger, self.sizes)
        while True:
            ack_at = self._acks[0][0] if self._acks else math.inf
            timer_at = min(part.get_timer() for part in parts)
            self.now = max(self.now, min(ack_at, timer_at, end))
            if ack_at <= self.now:
                _, seq = heapq.heappop(self._acks)
                self.pinger.acked(seq, self.now)
                self.sizes.acked(seq, self.now)
            elif timer_at <= self.now:
                for part in parts:
                    part.handle_timer(self.now)
            else:
                return

    def _send_sized(self, route: Route, is_full_sized: bool) -> int:
        seq = self.pinger.next_seq()
        if is_full_sized:
            self.full_sized_at.append(round(self.now, 6))
        if not (is_full_sized and route in self.black_holes):
            self._send(route, seq)
        return seq

    def _send(self, route: Route, seq: int) -> None:
        self.pings.append((round(self.now, 6), route))
        neighbor = route.via or route.target
        self._counts[neighbor] += 1
        is_lost = neighbor in self.lossy and self._counts[neighbor] % 3 == 0
        if not is_lost and neighbor not in self.silent and route not in self.blocked:
            heapq.heappush(self._acks, (self.now + self.delays.get(neighbor, ROUND_TRIP_S), seq))

    # -- LinkListener ------------------------------------------------------------------------------

    def link_answered(self, address: int, now: float) -> None:
        self.answered.add(address)

    def link_overdue(self, address: int, now: float) -> None:
        self.overdue.setdefault(address, now)

    def send_notice(self, routes: list[Route]) -> None:
        self.notices.extend((round(self.now, 6), route) for route in routes)

    def link_recovered(self, address: int, now: float) -> None:
        self.recovered.append(address)

    def is_accused_by_others(self, address: int) -> bool:
        return address in self.accused_by_others
