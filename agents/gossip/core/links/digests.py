"""Finds neighbors whose graphs differ, so that they can repair what flooding has missed.

While any link is broken, each node sends a digest of its graph to the next node on the way to the
lowest address.  These links form a spanning tree.  Two nodes whose digests differ exchange their
full state.  As in the Trickle algorithm (RFC 6206), digests become rarer while nothing changes.

Nodes that disagree on who is reachable build different trees.  So each digest also goes to one more
neighbor: one whose link has just recovered or whose digest differed, or else a random one.
If that neighbor counts as failed, a partition has ended, and the state is exchanged without a
digest.
"""

from __future__ import annotations

import math
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import random

    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.policy import LinkPolicy

# The wait for the first digest after a change, longer in a large cluster, and for later ones.
QUIET_S: Final = 0.3
QUIET_EACH_NODE_S: Final = 0.005
MAX_DIGEST_INTERVAL_S: Final = 8.0
# Changes that keep arriving postpone a digest by at most this many of the first waits.
MAX_POSTPONED_INTERVALS: Final = 3
# The shortest time between two repairs by one node, each of which transfers the full state twice.
REPAIR_PAUSE_S: Final = 0.1
# The neighbors that wait for a digest.  Any one of them joins two sides of a partition.
MAX_IN_DOUBT: Final = 4


class Digests:
    """Decides when to send a digest, and when a differing one calls for a repair."""

    def __init__(self, graph: Graph, policy: LinkPolicy, rng: random.Random) -> None:
        self._policy = policy
        self._rng = rng
        self._in_doubt: deque[int] = deque(maxlen=MAX_IN_DOUBT)
        self._graph = graph
        self.send_at = math.inf
        self._interval_s = QUIET_S
        self._changed_at = -math.inf
        # The first change since this node last sent a digest, and since it last compared one.
        self._unsent_since = self._unchecked_since = math.inf
        self._repaired_at = -math.inf
        self._digest = 0

    def graph_changed(self, now: float) -> None:
        """Compare digests soon, once the updates in flight have arrived."""
        self._digest = 0
        self._interval_s = self._quiet_s
        self._changed_at = now
        self._unsent_since = min(self._unsent_since, now)
        self._unchecked_since = min(self._unchecked_since, now)
        if self._graph.is_full_mesh and not self._in_doubt:
            self.send_at = self._unsent_since = math.inf
        else:
            self.send_at = min(now + self._interval_s, self._unsent_since + self._longest_wait_s)

    @property
    def _quiet_s(self) -> float:
        # On a busy host, the digests of all of a relay's neighbors would delay its floods.
        return (QUIET_S + QUIET_EACH_NODE_S * len(self._graph.nodes)) * self._policy.patience

    @property
    def _longest_wait_s(self) -> float:
        return MAX_POSTPONED_INTERVALS * self._quiet_s

    @property
    def own(self) -> int:
        """The digest of this node's graph."""
        self._digest = self._digest or self._graph.digest()
        return self._digest

    def compare_with(self, neighbor: int, now: float) -> None:
        """Compare digests with a neighbor that may have missed updates."""
        if neighbor not in self._in_doubt:
            self._in_doubt.append(neighbor)
        self.send_at = min(self.send_at, now + self._quiet_s)

    def take_targets(self, neighbors: set[int], now: float) -> set[int]:
        """Return the neighbors that get the digest that is due, and the failed nodes in doubt."""
        self._interval_s = min(MAX_DIGEST_INTERVAL_S, 2 * self._interval_s)
        graph = self._graph
        self.send_at = math.inf if graph.is_full_mesh else now + self._interval_s
        self._unsent_since = math.inf
        root = min(graph.nodes.keys() - graph.cut_off, default=graph.own)
        targets = {graph.next_hops.get(root, root), *self._in_doubt}
        if neighbors and not self._in_doubt:
            targets.add(self._rng.choice(sorted(neighbors)))
        self._in_doubt.clear()
        return targets & (neighbors | graph.failed.keys())

    def needs_repair(self, sender: int, digest: int, now: float) -> bool:
        """True if this node should exchange its state with the sender of a digest.

        If the digests differ but it is too early for that, the sender gets this node's next one.
        """
        is_changing = now < self._changed_at + self._quiet_s / 2
        is_settling = is_changing and now < self._unchecked_since + self._longest_wait_s
        if not is_settling:
            self._unchecked_since = math.inf
        if digest == self.own:
            return False
        if is_settling or now < self._repaired_at + REPAIR_PAUSE_S:
            self.compare_with(sender, now)
            return False
        self._repaired_at = now
        return True
