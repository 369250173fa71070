"""Spreads the news of a failure in the pings of a sweep, ahead of the reports.

A node that sends nothing over its broken links would learn of them from a report, and would then
need a timeout of its own.  So a sweep that finds a large share of the links silent raises an alarm,
and every node that hears it sweeps and passes it on.  That share of the nodes would have swept
anyway.  An alarm only causes tests, so a false one changes no route.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.monitor import MAX_WITHHELD

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.monitor import LinkMonitor
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# The share of the other nodes that must be silent.
SILENT_SHARE: Final = 0.4
# The acks of a sweep get half the time of a retry, and longer in a large cluster.
WAIT_EACH_NODE_S: Final = 0.002
# A node takes part in one alarm in this time, which exceeds the longest round trip.
HOLD_DOWN_S: Final = 15.0


class Alarm:
    """What the pings of the current sweep carry.

    ``report`` is the update that caused the sweep, if one did.  Flooding may miss the other nodes
    that it names until they have reported their own links.
    """

    def __init__(self, graph: Graph, links: LinkMonitor, policy: LinkPolicy) -> None:
        self.is_raised = False
        self.report = b""
        self._graph = graph
        self._links = links
        self._policy = policy
        self._raised_at = self._counted_at = -math.inf

    def heard_from(self, sender: int, now: float) -> None:
        """Handle a ping with an alarm."""
        self._links.leave_to_peer(sender)
        self._raise(now)

    def sweep_ended(self) -> None:
        """Send plain pings again."""
        self.is_raised, self.report = False, b""

    def get_timer(self) -> float:
        """Return when the silent links of the last sweep are counted."""
        swept_at, policy = self._links.swept_at, self._policy
        if swept_at <= self._counted_at:
            return math.inf
        wait_s = policy.quick_s + WAIT_EACH_NODE_S * len(self._graph.nodes)
        return swept_at + wait_s * policy.patience

    def handle_timer(self, now: float) -> None:
        """Raise the alarm if many links are silent, unless loss or a busy host explains that."""
        if now < self.get_timer():
            return
        self._counted_at = now
        silent = len(self._links.awaited_by_sweep())
        is_large = silent > max(MAX_WITHHELD, SILENT_SHARE * (len(self._graph.nodes) - 1))
        if is_large and not self._links.sees_loss and not self._policy.is_host_busy:
            self._raise(now)

    def _raise(self, now: float) -> None:
        if now - self._raised_at > HOLD_DOWN_S:
            self.is_raised, self._raised_at = True, now
            self._links.sweep(now, again=True)
