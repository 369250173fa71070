"""Tests this node's links to other nodes, and decides which of them to advertise as broken.

Links rarely break alone.  When pings go unanswered, or another node reports a link to this one, the
monitor pings all of its links once: a *sweep*.  It does not wait for the first verdict, so all
timeouts run concurrently.  Only the ends of silent links sweep, so the cost follows the size of the
failure.

A silent link can also mean that its peer has died, which SWIM reports to everyone with one message.
Such a link is *withheld* until there is a sign of life: an indirect ack, or a newer record of the
peer.  If more links are silent than a few deaths explain, they are all advertised.

Links that are down or lossy, and links to failed nodes, are retested in turn at a bounded rate.
"""

from __future__ import annotations

import math
from collections import deque
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.gossip.core.links.estimator import Cost
from podwire.agents.gossip.core.links.link import Link, LinkState, Route
from podwire.agents.gossip.core.links.survey import Survey, clean_answers

if TYPE_CHECKING:
    import random
    from collections.abc import Collection

    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.link import LinkPolicy
    from podwire.agents.gossip.core.links.pinger import Pinger

# This many silent nodes may have died together; SWIM probes each.  More mean broken links.
MAX_WITHHELD: Final = 3
# A sweep starts when the silent links have missed this many pings in all.
SWEEP_AFTER_MISSES: Final = 3
# The links that a sweep starts to test at a time, which a socket's buffer holds the acks of.
SWEEP_BATCH: Final = 64
# Retests go out in batches, 12 a second at most: the 29 links of one of 30 nodes take 2.4 s.
RETEST_BATCH: Final = 4
RETEST_PAUSE_S: Final = 1 / 3
# A silence that began within this many timeouts is not yet explained by a death and a restart.
FRESH_TIMEOUTS: Final = 4
# A round trip of this many timeouts takes a large share of the time to refute a suspicion.
VERY_SLOW_TIMEOUTS: Final = 1.5
# A survey's result is trusted for this long.
SURVEY_VALID_S: Final = 30.0


class LinkListener(Protocol):
    """What the monitor reports to; each method takes a neighbor's address."""

    def link_answered(self, address: int, now: float) -> None:
        """The neighbor has answered a ping."""

    def link_overdue(self, address: int, now: float) -> None:
        """The neighbor is silent, and may have died."""

    def link_faltered(self, address: int, now: float) -> None:
        """The link works, but is suspected of loss, or has been lossy until now."""

    def link_failed(self, address: int, now: float) -> None:
        """The link has gone down."""

    def link_recovered(self, address: int, now: float) -> None:
        """The link was down, and is not any more."""

    def is_accused_by_others(self, address: int) -> bool:
        """Return whether another node has raised a suspicion of the neighbor."""


class LinkMonitor:
    """The direct links of one node.  ``has_changes`` is set when its problems may have changed."""

    def __init__(
        self,
        graph: Graph,
        pinger: Pinger,
        policy: LinkPolicy,
        listener: LinkListener,
        *,
        rng: random.Random,
        retest_interval_s: float,
    ) -> None:
        self.has_changes = False
        self.down: set[int] = set()
        self.missing: frozenset[int] = frozenset()
        self.lossy: set[int] = set()
        self.very_slow: set[int] = set()
        self._graph = graph
        self._pinger = pinger
        self._policy = policy
        self._listener = listener
        self._retest_interval_s = retest_interval_s
        # Only the links that are being tested, are slow, or are not up.
        self._links: dict[int, Link] = {}
        # The silent neighbors that are known to be alive, or whose links are advertised.
        self._confirmed: set[int] = set()
        # The neighbors that another node has failed to reach through this one.
        self._missed_by_others: set[int] = set()
        self._sweep_waiting: deque[int] = deque()
        self._sweep_open: set[int] = set()
        self._sweep_at = math.inf
        self.swept_at = -math.inf
        self._retests: deque[int] = deque()
        self._retest_at = math.inf
        self._all_retested_at = self._recovered_at = -math.inf
        self._survey = Survey(self._measure_strictly, rng)
        self._surveyed_at = -math.inf
        self._advertised_lossy: frozenset[int] = frozenset()
        self._update_policy()

    # -- what is known -----------------------------------------------------------------------------

    @property
    def is_sweeping(self) -> bool:
        """True while a sweep may still find more broken links."""
        return bool(self._sweep_waiting or self._sweep_open)

    @property
    def sees_loss(self) -> bool:
        """True if any link has lost pings lately, so that a short silence means little."""
        return any(link.shows_loss for link in self._links.values())

    def is_rerouting(self, now: float) -> bool:
        """True if more links have just become silent than deaths explain, and paths lag behind."""
        return MAX_WITHHELD < self._count_freshly_silent(now) < len(self._graph.nodes) - 1

    def awaits_sweep(self, address: int) -> bool:
        """True if a link is silent, and a busy host delays the sweep that would find more."""
        link = self._links.get(address)
        if link is None or link.silent_since is None or link.state is not LinkState.UP:
            return False
        return self._policy.is_host_busy and link.silent_since > self.swept_at

    def is_isolated(self, now: float) -> bool:
        """True if all links have just become silent, so that there is no path to wait for."""
        return 0 < len(self._graph.nodes) - 1 <= self._count_freshly_silent(now)

    def _count_freshly_silent(self, now: float) -> int:
        graph = self._graph
        unrouted = (self.down & graph.nodes.keys()) - graph.next_hops.keys() - graph.cut_off
        fresh = sum(self._is_freshly_silent(self._links[address], now) for address in unrouted)
        return fresh + len(self._sweep_open)

    def _is_freshly_silent(self, link: Link, now: float) -> bool:
        fresh_since = now - FRESH_TIMEOUTS * self._policy.timeout_s * self._policy.patience
        return link.silent_since is not None and link.silent_since > fresh_since

    def awaited_by_sweep(self) -> set[int]:
        """Return the neighbors that have been pinged by the current sweep and have not answered."""
        return self._sweep_open

    def settled_at(self) -> float:
        """Return when the links that are recovering together can be expected to have done so."""
        if not self.down:
            return -math.inf
        quiet_at = self._recovered_at + 3 * self._policy.retry_s
        return min(quiet_at, self._all_retested_at + 2 * self._policy.timeout_s)

    def neighbors(self) -> set[int]:
        """Return the live nodes whose links are not down."""
        return self._graph.nodes.keys() - self.down - {self._graph.own}

    def is_healthy(self, address: int) -> bool:
        """True if a link is up, and nothing casts doubt on that."""
        link = self._links.get(address)
        return link is None or (link.state is LinkState.UP and not link.is_busy)

    def round_trip_s(self, address: int) -> float:
        """Return the latency of a link, or 0 if it is negligible or unknown."""
        link = self._links.get(address)
        return 0.0 if link is None else link.round_trip.seconds

    def is_slow(self, address: int) -> bool:
        """True if a link works, but its latency can make a probe miss its ack."""
        return address not in self.down and self.round_trip_s(address) > self._policy.timeout_s / 2

    def withheld(self) -> list[int]:
        """Return the silent nodes that are neither suspected nor known to be alive."""
        silent = (self.down - self._confirmed) & self._graph.nodes.keys()
        return sorted(address for address in silent if not self._graph.is_suspected(address))

    def down_links(self) -> frozenset[int]:
        """Return the links to advertise as down.

        Once there is a reason for an update, it includes the withheld links.  A link stays in the
        report when its peer fails, because that costs no update.
        """
        advertised = self._graph.report(self._graph.own).down
        self._confirmed |= self.down & self._missed_by_others
        confirmed = self.down & self._confirmed
        if confirmed - advertised or len(self.withheld()) > MAX_WITHHELD:
            self._confirmed |= self.down & self._graph.nodes.keys()
        return frozenset(self.down & self._confirmed)

    def costs(self) -> dict[int, Cost]:
        """Return the costs to advertise: those of the links that are not ordinary."""
        lossy, slow = self.lossy_links(), self.very_slow
        return {peer: Cost(is_lossy=peer in lossy, is_slow=peer in slow) for peer in lossy | slow}

    def set_missing(self, addresses: Collection[int], now: float) -> None:
        """Take all nodes to which the topology has no link; these are down without any ping."""
        before, self.missing = self.missing, frozenset(addresses)
        for address in before - self.missing:
            self.forget(address, now)
        for address in self.missing - before:
            self._link(address).assume_down()
            self.down.add(address)
            self._confirmed.add(address)
            self.has_changes = True

    def lossy_links(self) -> frozenset[int]:
        """Return the links to advertise as lossy."""
        if self._survey.is_running:
            # A link that is avoided already stays so.
            avoided = self._advertised_lossy | self._graph.report(self._graph.own).down
            self._advertised_lossy = avoided & self.lossy
        elif self._has_clean_link():
            self._advertised_lossy = frozenset(self.lossy)
        else:
            self._advertised_lossy = frozenset()
        return self._advertised_lossy

    @property
    def _is_mostly_lossy(self) -> bool:
        return 2 * len(self.lossy) > len(self._graph.nodes) - 1 - len(self.down)

    def _has_clean_link(self) -> bool:
        """Among lossy links, one that is still being measured does not count at first."""
        candidates = self.neighbors() - self.lossy
        if self._advertised_lossy or not self._is_mostly_lossy:
            return bool(candidates)
        links = map(self._links.get, candidates)
        return any(link is None or not link.is_measuring for link in links)

    # -- requests ----------------------------------------------------------------------------------

    def check(self, address: int, now: float) -> None:
        """Test the link to a node."""
        if address in self.missing:
            return
        link = self._link(address)
        link.check(now)
        self._pinger.schedule(link)

    def measure(self, address: int, now: float) -> None:
        """Test the link to a node that has missed a ping, also for loss."""
        link = self._link(address)
        link.measure(now, strictly=self._is_mostly_lossy)
        self._pinger.schedule(link)

    def sweep(self, now: float, *, again: bool = False) -> None:
        """Test all links that are not down; ``again`` also if a sweep is under way."""
        if again or not self.is_sweeping:
            # Each node begins after its own address, so two ends reach a link at different times.
            own = self._graph.own
            self._sweep_waiting = deque(sorted(self.neighbors(), key=lambda ip: (ip < own, ip)))
            self._sweep_at = now

    def leave_to_peer(self, address: int) -> None:
        """Skip a link in the current sweep, because its other end is testing it."""
        if address in self._sweep_waiting:
            self._sweep_waiting.remove(address)

    def heard_from(self, address: int, now: float) -> None:
        """Retest a link that is down, because a ping has arrived over it."""
        if address in self.down and now - self._links[address].pinged_at > self._policy.retry_s:
            self.check(address, now)

    def is_alive(self, address: int, now: float) -> None:
        """Take a sign of life of a node that has arrived by another way than its link."""
        link = self._links.get(address)
        if link is None or address in self._confirmed:
            return
        if link.silent_since is None and link.state is not LinkState.DOWN:
            return
        if link.state is LinkState.DOWN and not self._is_freshly_silent(link, now):
            # The verdict may be from the time when the node was dead.
            link.reopen(now)
            self._pinger.schedule(link)
            self.down.discard(address)
        self._confirmed.add(address)
        if address in self.down:
            self.has_changes = True
            self._sweep_after_failure(link, now)

    def expect_down(self, address: int, now: float) -> None:
        """Test the link to a live node that does not reach this one."""
        self.check(address, now)
        self._confirmed.add(address)

    def relaying_failed(self, address: int, now: float) -> None:
        """Test a link that another node's pings have not passed, and advertise it if it is down.

        Withholding it would make that node conclude that this one does not forward.
        """
        self.check(address, now)
        self._missed_by_others.add(address)
        self.has_changes = self.has_changes or address in self.down

    def has_failed(self, address: int, now: float) -> None:
        """Keep retesting a failed node, so that the end of a partition is noticed."""
        link = self._link(address)
        link.assume_down()
        self._missed_by_others.discard(address)
        if address not in self._graph.report(self._graph.own).down:
            self._confirmed.discard(address)
        self._pinger.schedule(link)
        self._observe(link, now)

    def forget(self, address: int, now: float) -> None:
        """Drop all knowledge of a link."""
        link = self._links.pop(address, None)
        if link is None:
            return
        self._pinger.remove(link)
        self._confirmed.discard(address)
        self._missed_by_others.discard(address)
        self._sweep_answered(address)
        self._survey.forget(address, now)
        if link.state is not LinkState.UP or address in self.very_slow:
            self.very_slow.discard(address)
            self.down.discard(address)
            self.lossy.discard(address)
            self._update_policy()
            self.has_changes = True

    def _link(self, address: int) -> Link:
        link = self._links.get(address)
        if link is None:
            link = self._links[address] = Link(Route(address), self._policy)
            self._pinger.add(link, self._observe)
        return link

    def _measure_strictly(self, address: int, now: float) -> Link | None:
        if address not in self._graph.nodes or address in self.down or address in self.lossy:
            return None
        link = self._link(address)
        link.measure(now, strictly=True)
        self._pinger.schedule(link)
        return link

    # -- results -----------------------------------------------------------------------------------

    def _observe(self, link: Link, now: float) -> None:
        address = link.route.target
        is_answered = link.answered_at == now
        if is_answered and self._has_faltered(link):
            self._listener.link_faltered(address, now)
        if link.state is not self._recorded_state(address):
            self._record_state(link, now)
        if is_answered and link.shows_loss:
            # A few more lost pings must not look like a cut.
            for awaited in sorted(self._sweep_open):
                self._links[awaited].stop_sparing()
                self._pinger.schedule(self._links[awaited])
        if is_answered or link.state is LinkState.DOWN:
            self._sweep_answered(address)
        if self._survey.is_waiting_for(address):
            self._survey.link_changed(link, now)
            self.has_changes = self.has_changes or not self._survey.is_running
        if is_answered:
            self._record_latency(link, now)
            self.has_changes = self.has_changes or self._may_be_first_clean(link)
            if link.state is not LinkState.DOWN:
                self._confirmed.discard(address)
                self._missed_by_others.discard(address)
            self._listener.link_answered(address, now)
        elif link.overdue_at <= now and not self.is_sweeping:
            self._follow_silence(link, now)
        if is_answered and link.round_trip.is_negligible and self.is_healthy(address):
            self.forget(address, now)

    def _has_faltered(self, link: Link) -> bool:
        address = link.route.target
        if link.is_measuring:
            return not self._survey.is_waiting_for(address)
        return link.state is LinkState.UP and address in self.lossy

    def _follow_silence(self, link: Link, now: float) -> None:
        """Look for a death and for a larger failure, unless loss explains a link's silence."""
        if link.state is LinkState.UP and link.route.target not in self._confirmed:
            self._listener.link_overdue(link.route.target, now)
        misses = (each.missed_pings for each in self._links.values())
        if not self.sees_loss and sum(misses) >= SWEEP_AFTER_MISSES:
            self._sweep_after_failure(link, now)

    def _may_be_first_clean(self, link: Link) -> bool:
        """True if a link may be the clean one that makes the lossy ones worth advertising."""
        is_clean = link.state is LinkState.UP and not link.is_measuring
        return is_clean and bool(self.lossy) and not self._advertised_lossy

    def _recorded_state(self, address: int) -> LinkState:
        if address in self.down:
            return LinkState.DOWN
        return LinkState.LOSSY if address in self.lossy else LinkState.UP

    def _record_state(self, link: Link, now: float) -> None:
        address = link.route.target
        was_down = address in self.down
        self.down.discard(address)
        self.lossy.discard(address)
        self.has_changes = True
        if link.state is LinkState.DOWN:
            self.down.add(address)
            self._listener.link_failed(address, now)
            self._sweep_after_failure(link, now)
        elif link.state is LinkState.LOSSY:
            self.lossy.add(address)
            if not self._survey.is_running and now - self._surveyed_at > SURVEY_VALID_S:
                self._surveyed_at = now
                self._survey.start(self.neighbors() - self.lossy, now)
        self._update_policy()
        if link.state is not LinkState.UP:
            self._retest_regularly(address, now)
        if was_down:
            if self._is_mostly_lossy:
                self.measure(address, now)
            self._recovered_at = now
            self._retest_all(now)
            self._listener.link_recovered(address, now)

    def _record_latency(self, link: Link, now: float) -> None:
        address, limit_s = link.route.target, VERY_SLOW_TIMEOUTS * self._policy.timeout_s
        if self._policy.is_host_busy:
            return
        if link.round_trip.seconds > limit_s and address not in self.very_slow:
            self.very_slow.add(address)
            self._retest_regularly(address, now)
            self.has_changes = True
        elif link.round_trip.seconds < limit_s / 2 and address in self.very_slow:
            self.very_slow.remove(address)
            self.has_changes = True

    def _retest_regularly(self, address: int, now: float) -> None:
        if address not in self._retests:
            self._retests.append(address)
            self._retest_at = min(self._retest_at, now + RETEST_PAUSE_S)

    def _update_policy(self) -> None:
        neighbors = len(self._graph.nodes) - 1 - len(self.down)
        self._policy.clean_answers = clean_answers(len(self.lossy), max(neighbors, len(self.lossy)))
        if not self.lossy:
            self._surveyed_at = -math.inf

    def _sweep_after_failure(self, link: Link, now: float) -> None:
        """Sweep, unless the last sweep saw the same failure, or it is a node's failure."""
        address = link.route.target
        is_recent = link.silent_since is not None and link.silent_since > self.swept_at
        if (
            is_recent
            and address in self._graph.nodes
            and not self._listener.is_accused_by_others(address)
        ):
            self.sweep(now)

    def _sweep_answered(self, address: int) -> None:
        if address in self._sweep_open:
            self._sweep_open.remove(address)
            self.has_changes = self.has_changes or not self.is_sweeping

    def _retest_all(self, now: float) -> None:
        """Retest the other links that are down, because links also rarely recover alone."""
        if now - self._all_retested_at > self._retest_interval_s + 2 * self._policy.timeout_s:
            self._all_retested_at = now
            for address in sorted(self.down):
                self.check(address, now)

    # -- time --------------------------------------------------------------------------------------

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        return min(self._sweep_at, self._retest_at)

    def handle_timer(self, now: float) -> None:
        """Continue the sweep and the retests."""
        if self._sweep_at <= now:
            self._continue_sweep(now)
        if self._retest_at <= now:
            self._retest(now)

    def _continue_sweep(self, now: float) -> None:
        self.swept_at = now
        for _ in range(min(SWEEP_BATCH, len(self._sweep_waiting))):
            address = self._sweep_waiting.popleft()
            if address in self._graph.nodes and address not in self.down:
                link = self._link(address)
                link.check(now, sparingly=True)
                self._pinger.schedule(link)
                if link.state is LinkState.UP and not self.is_slow(address):
                    self._sweep_open.add(address)
        self._sweep_at = now + self._policy.retry_s if self._sweep_waiting else math.inf
        self.has_changes = self.has_changes or not self.is_sweeping

    def _is_retested_by_peer(self, address: int) -> bool:
        """True for half of the links that both ends report as down; one end's pings suffice."""
        graph = self._graph
        peer_is_responsible = (address < graph.own) == bool((address + graph.own) % 2)
        if address not in self.down or address not in graph.nodes or address in graph.cut_off:
            return False
        return peer_is_responsible and graph.own in graph.report(address).down

    def _retest(self, now: float) -> None:
        for _ in range(min(RETEST_BATCH, len(self._retests))):
            address = self._retests.popleft()
            if not any(address in group for group in (self.down, self.lossy, self.very_slow)):
                continue
            self._retests.append(address)
            if self._is_retested_by_peer(address):
                continue
            # Half a pause of slack lets a link that is nearly due join this batch.
            if now - self._links[address].pinged_at > self._retest_interval_s - RETEST_PAUSE_S / 2:
                self.check(address, now)
        # Retesting a large cut at the full rate would keep a busy host busy.
        are_many = len(self._retests) > RETEST_BATCH / RETEST_PAUSE_S
        pause_s = RETEST_PAUSE_S * (self._policy.patience if are_many else 1)
        self._retest_at = now + pause_s if self._retests else math.inf
