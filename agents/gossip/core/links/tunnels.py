"""Tests the tunnels and the relays that carry pod traffic.

Gossip can pass where pod packets do not: a firewall may drop the tunnel, or a relay may not
forward.  So pings also travel inside the tunnel, and their acks return the same way.

- If a neighbor receives pod packets and sends none back, it is pinged through its tunnel.  If that
  fails although ordinary pings succeed, the link has no tunnel.  On a lossy link, both kinds are
  sent side by side, until so many ordinary pings have succeeded that chance is no explanation.
- While a relay receives pod packets, the nodes right behind it are pinged through it, in turn.  If
  that fails, the relay is asked to test its own tunnel to that node.  If both links are still
  reported as clean afterwards, the relay does not forward.

A route that has failed is retested until it works, even when no traffic uses it any more.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.link import MAX_ROUND_TRIP_S, Link, Route

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.monitor import LinkMonitor
    from podwire.agents.gossip.core.links.pinger import Pinger
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# How long a test waits, in multiples of a link's timeout.  A tunnel's test must outlast the test of
# the link itself, and a relay's test must wait for the relay's report on its next link.
TUNNEL_TOLERANCE: Final = 2.0
RELAY_TOLERANCE: Final = 4.0
# The acks of a lossy link that prove its silent tunnel broken.  Loss hits both alike, so at any
# rate of loss, each ack roughly halves the chance that the tunnel was only unlucky.
LOSSY_LINK_ACKS: Final = 20


class TunnelMonitor:
    """Runs one node's tests of its neighbors' tunnels and relaying.

    ``has_changes`` is set when ``without_tunnel`` or ``not_forwarding`` may have changed.
    ``notify_relay`` asks the relay of a route to test its tunnel to the route's target.
    """

    def __init__(
        self,
        graph: Graph,
        pinger: Pinger,
        policy: LinkPolicy,
        links: LinkMonitor,
        *,
        notify_relay: Callable[[Route], None],
        interval_s: float,
    ) -> None:
        self.has_changes = False
        self._graph = graph
        self._pinger = pinger
        self._policy = policy
        self._links = links
        self._notify_relay = notify_relay
        self._interval_s = interval_s
        # At most one test of the tunnel and one of the relaying, for each neighbor and IP family.
        self._tests: dict[Route, Link] = {}
        self._overdue: set[Route] = set()
        self._failed: set[Route] = set()
        # When a lossy link has answered during its tunnel's test: at most once for each ping there.
        self._link_acks: dict[Route, set[float]] = {}
        # When each neighbor's relaying was last tested in each family, and with which target.
        self._relay_tested: dict[tuple[int, int], tuple[float, int]] = {}
        self._retest_at = math.inf

    def without_tunnel(self) -> frozenset[int]:
        """Return the neighbors that answer pings, but not in the tunnel."""
        return frozenset(route.via for route in self._failed if route.via == route.target)

    def not_forwarding(self) -> frozenset[int]:
        """Return the neighbors that do not relay."""
        return frozenset(route.via for route in self._failed if route.via != route.target)

    def neighbor_is_silent(self, neighbor: int, family: int, now: float) -> None:
        """Test the tunnel to a neighbor that does not respond to pod packets."""
        route = Route(neighbor, neighbor, family)
        if not self._is_meaningful(route):
            self._links.check(neighbor, now)
        elif route not in self._tests:
            self._start(route, TUNNEL_TOLERANCE, now)

    def neighbor_is_busy(self, neighbor: int, family: int, now: float) -> None:
        """Test the relaying of a neighbor that receives pod packets, if a test is due."""
        tested_at, last_target = self._relay_tested.get((neighbor, family), (-math.inf, 0))
        if self._graph.is_full_mesh or now - tested_at < self._interval_s:
            return
        if Route(last_target, neighbor, family) in self._tests:
            return
        routes = (Route(target, neighbor, family) for target in self._graph.nodes_behind(neighbor))
        targets = [route.target for route in routes if self._is_meaningful(route)]
        target = next((each for each in targets if each > last_target), min(targets, default=0))
        self._relay_tested[neighbor, family] = now, target
        if target:
            route = Route(target, neighbor, family)
            self._start(route, self._relay_tolerance(route), now)

    def _relay_tolerance(self, route: Route) -> float:
        """Return the timeouts to wait for a relay; a report does not say how slow a link is."""
        if self._graph.is_slow(route.via, route.target):
            return max(RELAY_TOLERANCE, MAX_ROUND_TRIP_S / self._policy.timeout_s)
        return RELAY_TOLERANCE

    def drop_meaningless_tests(self) -> None:
        """End the tests whose failure a broken link or a dead node would explain."""
        for route in [route for route in self._tests if not self._is_meaningful(route)]:
            self._end(route)
        for neighbor, family in list(self._relay_tested):
            if neighbor not in self._graph.nodes:
                del self._relay_tested[neighbor, family]

    def _is_meaningful(self, route: Route) -> bool:
        graph, links = self._graph, self._links
        if route.target not in graph.nodes or route.via not in graph.nodes:
            return False
        if route.via in links.down:
            return False
        if route.via == route.target:
            return True
        return (
            route.via not in links.lossy
            and graph.is_clean(graph.own, route.via)
            and graph.is_clean(route.via, route.target)
            and not graph.is_suspected(route.via)
            and not graph.is_suspected(route.target)
        )

    def _is_conclusive(self, test: Link) -> bool:
        """True if nothing but the tunnel or the relay explains the failure of a test."""
        route = test.route
        return (
            self._is_meaningful(route)
            # The relay's next link may have turned out to be slow since the test began.
            and (route.via == route.target or test.tolerance >= self._relay_tolerance(route))
            and (self._links.is_healthy(route.via) or self._is_loss_ruled_out(route))
            and self._graph.has_tunnel_address(self._graph.own)
            and self._graph.has_tunnel_address(route.target)
        )

    def _is_loss_ruled_out(self, route: Route) -> bool:
        return len(self._link_acks.get(route, ())) >= LOSSY_LINK_ACKS

    def _may_be_loss(self, route: Route) -> bool:
        """True if the known loss of a link can still explain the silence of its tunnel."""
        return (
            route.via in self._links.lossy
            and route not in self._failed
            and self._is_meaningful(route)
            and not self._is_loss_ruled_out(route)
        )

    def _compare_with_link(self, test: Link, now: float) -> None:
        """Keep a tunnel's test going, and accompany each of its pings with an ordinary one."""
        route = test.route
        if not test.is_up:
            test.reopen(now)
            self._pinger.schedule(test)
        elif test.pinged_at == now:
            self._link_acks.setdefault(route, set()).add(self._links.answered_at(route.via))
            self._links.check(route.via, now)
            # Unlike an overdue test on a clean link, this is no sign of a cut.
            self._overdue.add(route)

    def _start(self, route: Route, tolerance: float, now: float) -> None:
        test = self._tests[route] = Link(route, self._policy, tolerance)
        test.round_trip_s = self._links.round_trip_s(route.via)
        self._pinger.add(test, self._observe)
        test.check(now)
        self._pinger.schedule(test)

    def _end(self, route: Route) -> None:
        self._pinger.remove(self._tests.pop(route))
        self._overdue.discard(route)
        self._link_acks.pop(route, None)
        if route in self._failed:
            self._failed.remove(route)
            self.has_changes = True

    def _observe(self, test: Link, now: float) -> None:
        route = test.route
        if test.answered_at == now:
            if test.shows_loss and route not in self._failed and route.via == route.target:
                self._links.measure(route.via, now)
            self._end(route)
        elif self._may_be_loss(route):
            self._compare_with_link(test, now)
        elif test.is_up:
            if test.overdue_at <= now and route not in self._overdue:
                self._overdue.add(route)
                if route.via == route.target:
                    self._links.traffic_stopped(route.via, route.family, now)
                else:
                    self._links.check(route.via, now)
                    self._notify_relay(route)
        elif route not in self._failed:
            if not self._is_conclusive(test):
                self._end(route)
                return
            self._failed.add(route)
            self.has_changes = True
            self._retest_at = min(self._retest_at, now + self._interval_s)

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        return self._retest_at

    def handle_timer(self, now: float) -> None:
        """Retest the routes that have failed."""
        if self._retest_at <= now:
            for route in sorted(self._failed):
                if route.via != route.target:
                    self._notify_relay(route)
                self._tests[route].check(now)
                self._pinger.schedule(self._tests[route])
            self._retest_at = now + self._interval_s if self._failed else math.inf
