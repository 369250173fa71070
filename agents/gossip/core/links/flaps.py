"""Remembers the links that have failed, so that paths avoid those that keep failing.

A link that works again after a failure is used immediately, but is on *probation*.  If it fails
during that time, it is *flapping*: it is advertised as lossy, which leaves it usable as the only
path.  This *hold-down* ends with another probation, and the link is forgotten if it passes that.

A long outage takes the link down.  To find the short ones, a link on probation is watched (see
``outages``), but only if pods have been using it: idle links cost no pings.

A link that was down for long is not watched.  One that only returns fewer pod packets than it is
sent is watched once, and needs two outages to count as flapping, because healthy links do so too.
"""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.link import Route
from podwire.agents.gossip.core.links.outages import OutageWatch

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.link import LinkPolicy
    from podwire.agents.gossip.core.links.monitor import LinkMonitor
    from podwire.agents.gossip.core.links.pinger import Pinger

# Long enough to notice the next failure of a link that works for 10 s at a time.
PROBATION_S: Final = 12.0
# Pod traffic reveals a longer outage without a watch.
SHORT_OUTAGE_S: Final = 3.0
# A link that stays down for longer was broken rather than flapping, and starts afresh.
LONG_OUTAGE_S: Final = 30.0
# Pod packets that stay without responses for longer than this are not explained by a single cut.
LASTING_IMBALANCE_S: Final = 5.0
# A link is idle after this long without pod packets; many programs send one each second.
IDLE_S: Final = 1.25
# The links that a node watches at a time.
MAX_WATCHES: Final = 4
# How often the histories are reviewed, while there are any.
REVIEW_S: Final = 0.5


class _Evidence(enum.Enum):
    """Why a link is on probation."""

    # It returns fewer pod packets than it is sent, as many healthy links do.
    IMBALANCE = enum.auto()
    # It has lost pings, which a busy or restarting peer also explains.
    LOST_PINGS = enum.auto()
    # It has been advertised as down.
    OUTAGE = enum.auto()
    REPEATED_OUTAGES = enum.auto()


@dataclass(slots=True)
class _Imbalance:
    """A period in which a neighbor keeps returning fewer pod packets than it is sent."""

    began_at: float
    seen_at: float
    is_examined: bool = False


@dataclass(slots=True)
class _History:
    """The recent failures of one link."""

    began_at: float
    probation_at: float
    evidence: _Evidence
    needs_watch: bool = True

    @property
    def is_flapping(self) -> bool:
        return self.evidence is _Evidence.REPEATED_OUTAGES

    @property
    def has_had_outage(self) -> bool:
        return self.evidence is _Evidence.OUTAGE or self.is_flapping


class FlapDamper:
    """``has_changes`` is set when ``flapping_links`` has changed.

    Each table has at most one entry for each node.
    """

    def __init__(
        self, graph: Graph, pinger: Pinger, policy: LinkPolicy, links: LinkMonitor
    ) -> None:
        self.has_changes = False
        self._review_at = math.inf
        self._graph = graph
        self._pinger = pinger
        self._policy = policy
        self._links = links
        self._histories: dict[int, _History] = {}
        self._watches: dict[int, OutageWatch] = {}
        self._down_since: dict[int, float] = {}
        self._imbalances: dict[int, _Imbalance] = {}
        self._used_at: dict[int, float] = {}

    def flapping_links(self) -> frozenset[int]:
        """Return the neighbors whose links have failed repeatedly, and are not yet stable."""
        return frozenset(address for address, each in self._histories.items() if each.is_flapping)

    # -- inputs ------------------------------------------------------------------------------------

    def neighbor_is_busy(self, address: int, now: float) -> None:
        """Take note that a neighbor has been sent pod packets."""
        self._used_at[address] = now

    def neighbor_is_unbalanced(self, address: int, now: float) -> None:
        """Put a link on probation, once, if its pod packets keep going without responses.

        Regular probes can miss short outages for a long time, or forever if their periods match.
        """
        imbalance = self._imbalances.get(address)
        if imbalance is None or now - imbalance.seen_at > PROBATION_S:
            imbalance = self._imbalances[address] = _Imbalance(now, now)
        imbalance.seen_at = now
        is_due = not imbalance.is_examined and now - imbalance.began_at > LASTING_IMBALANCE_S
        if is_due and address not in self._histories and len(self._watches) < MAX_WATCHES:
            imbalance.is_examined = True
            self._start_probation(address, _Evidence.IMBALANCE, now)

    def link_faltered(self, address: int, now: float) -> None:
        """Put a link on probation that works, but may just have had a short outage."""
        history = self._histories.get(address)
        if history is None or history.evidence is _Evidence.IMBALANCE:
            self._start_probation(address, _Evidence.LOST_PINGS, now)
        elif history.evidence is _Evidence.OUTAGE:
            history.needs_watch = True

    def link_failed(self, address: int, now: float) -> None:
        """Take note that a link has gone down."""
        self._down_since[address] = now

    def link_recovered(self, address: int, now: float) -> None:
        """Count the outage of a link that is no longer down."""
        outage_s = now - self._down_since.pop(address, now)
        if self._policy.is_host_busy or self._links.round_trip_s(address) > self._policy.timeout_s:
            # The acks may only have been late.
            return
        if outage_s > LONG_OUTAGE_S:
            self._drop_history(address)
        graph = self._graph
        if address in self.flapping_links():
            # An avoided link is seldom probed, so its outages may never be advertised.
            self._hold_down(address, now)
        elif graph.own not in graph.nodes or address not in graph.report(graph.own).down:
            # The outage has ended before it was known whether the link or the peer had failed.
            if outage_s < SHORT_OUTAGE_S:
                self.link_faltered(address, now)
        elif address in self._histories and self._histories[address].has_had_outage:
            self._hold_down(address, now)
        else:
            history = self._start_probation(address, _Evidence.OUTAGE, now)
            history.needs_watch = outage_s < SHORT_OUTAGE_S

    def forget(self, address: int) -> None:
        """Drop all knowledge of a link."""
        self._drop_history(address)
        self._down_since.pop(address, None)
        self._imbalances.pop(address, None)
        self._used_at.pop(address, None)

    # -- histories ---------------------------------------------------------------------------------

    def _start_probation(self, address: int, evidence: _Evidence, now: float) -> _History:
        # A running watch would count the same outage again.
        self._end_watch(address)
        history = self._histories[address] = _History(now, now, evidence)
        self._review_at = min(self._review_at, now + REVIEW_S)
        return history

    def _hold_down(self, address: int, now: float) -> None:
        if not self._policy.hold_down_s:
            self._drop_history(address)
            return
        history = self._histories[address]
        self.has_changes = self.has_changes or not history.is_flapping
        history.evidence, history.needs_watch = _Evidence.REPEATED_OUTAGES, True
        history.probation_at = now + (self._policy.hold_down_s - PROBATION_S)
        self._end_watch(address)

    def _drop_history(self, address: int) -> None:
        self._end_watch(address)
        history = self._histories.pop(address, None)
        if history is not None and history.is_flapping:
            self.has_changes = True

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        return self._review_at

    def handle_timer(self, now: float) -> None:
        """Forget the histories that have expired, and start and end watches."""
        if now < self._review_at:
            return
        for address, history in list(self._histories.items()):
            if self._has_expired(address, history, now):
                self._drop_history(address)
            elif self._is_idle(address, history, now):
                self._end_watch(address)
            elif len(self._watches) < MAX_WATCHES and self._is_watch_due(address, history, now):
                watch = self._watches[address] = OutageWatch(Route(address), self._policy, now)
                self._pinger.add(watch, self._observe)
                self._pinger.schedule(watch)
        self._review_at = now + REVIEW_S if self._histories else math.inf

    def _has_expired(self, address: int, history: _History, now: float) -> bool:
        if address in self._links.down:
            # No detour would have helped against a partition or the peer's death.
            has_no_path = address in self._graph.cut_off or address in self._graph.failed
            return has_no_path or now - self._down_since[address] > LONG_OUTAGE_S
        end = history.probation_at + PROBATION_S
        watch = self._watches.get(address)
        return now >= end and not (watch is not None and watch.has_open_pings(sent_before=end))

    # -- watches -----------------------------------------------------------------------------------

    def _is_idle(self, address: int, history: _History, now: float) -> bool:
        """True if pods do not need a link.  If it is not clean, they may only be avoiding it."""
        used_at = self._used_at.get(address, -math.inf)
        if history.is_flapping or not self._graph.is_clean(self._graph.own, address):
            return used_at <= history.began_at - PROBATION_S
        return now - used_at > IDLE_S

    def _is_watch_due(self, address: int, history: _History, now: float) -> bool:
        return (
            history.needs_watch
            and now >= history.probation_at
            and address not in self._watches
            and address not in self._links.down
            and (history.is_flapping or address not in self._links.lossy)
            and not self._policy.is_host_busy
        )

    def _observe(self, watch: OutageWatch, now: float) -> None:
        address = watch.route.target
        silent_s = now - watch.silent_since
        if watch.has_found_outage and self._histories[address].evidence is _Evidence.IMBALANCE:
            self.link_faltered(address, now)
        elif watch.has_found_outage:
            self._hold_down(address, now)
        elif watch.has_found_random_loss:
            self._histories[address].needs_watch = False
            self._end_watch(address)
        elif address in self._links.down:
            if silent_s > SHORT_OUTAGE_S:
                self._end_watch(address)
        elif silent_s > self._policy.timeout_s + self._links.round_trip_s(address):
            self._links.check(address, now)

    def _end_watch(self, address: int) -> None:
        if address in self._watches:
            self._pinger.remove(self._watches.pop(address))
