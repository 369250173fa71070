"""Brings each update about a member to every node, whatever the links.

Random gossip reaches everyone only in a dense mesh: the hub of a star would have to pick each leaf
by chance.  So a node that learns something new also passes it to those of its neighbors that the
sender has no good link to.  In a full mesh there are none, and nothing is sent.

That relies on the senders' reports, which can be out of date.  While any link is broken, each node
therefore sends a digest of its graph to the next node on the way to the lowest address.  These
links form a spanning tree.  Two nodes whose digests differ exchange their full state.  As in the
Trickle algorithm (RFC 6206), digests become rarer while nothing changes.
"""

from __future__ import annotations

import math
from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.monitor import LinkMonitor

# Updates wait so long for others to share their packets, and longer in a large cluster.
BATCH_S: Final = 0.005
BATCH_EACH_NODE_S: Final = 0.0002
# The copies of an update that are sent over a lossy link.
LOSSY_COPIES: Final = 4
# The wait for the first digest after a change, longer in a large cluster, and for later ones.
QUIET_S: Final = 0.3
QUIET_EACH_NODE_S: Final = 0.005
MAX_DIGEST_INTERVAL_S: Final = 8.0
# Changes that keep arriving postpone a digest by at most this many of the first waits.
MAX_POSTPONED_INTERVALS: Final = 3
# The shortest time between two repairs by one node, each of which transfers the full state twice.
REPAIR_PAUSE_S: Final = 0.1


class _Update(NamedTuple):
    message: bytes
    sender: int
    # A node that gets the update even if the sender has a link to it.
    also_to: int


class Flooding:
    """The updates that wait to be passed on: one for each member at most."""

    def __init__(self, graph: Graph, links: LinkMonitor) -> None:
        self._graph = graph
        self._links = links
        self._updates: dict[str, _Update] = {}
        self.send_at = math.inf

    def put(self, about: str, message: bytes, sender: int, now: float, also_to: int = 0) -> None:
        """Queue an update from ``sender``, which is this node's address for its own ones."""
        self._updates[about] = _Update(message, sender, also_to)
        delay_s = BATCH_S + BATCH_EACH_NODE_S * len(self._graph.nodes)
        self.send_at = min(self.send_at, now + delay_s)

    def take(self) -> list[tuple[int, list[bytes]]]:
        """Return neighbors with the messages to send to each; a lossy one is listed repeatedly."""
        neighbors = self._links.neighbors()
        outgoing: defaultdict[int, list[bytes]] = defaultdict(list)
        for message, sender, also_to in self._updates.values():
            for target in self._missed_by(sender, neighbors) | (neighbors & {also_to}):
                outgoing[target].append(message)
        self._updates, self.send_at = {}, math.inf
        return [
            (target, outgoing[target])
            for target in sorted(outgoing)
            for _ in range(LOSSY_COPIES if self._is_lossy(target) else 1)
        ]

    def _missed_by(self, sender: int, neighbors: set[int]) -> set[int]:
        """Return the neighbors that cannot be expected to have an update from ``sender``."""
        if sender == self._graph.own:
            return neighbors
        if not self._graph.takes_part(sender):
            return set() if self._graph.is_full_mesh else neighbors - {sender}
        report = self._graph.report(sender)
        return (neighbors & report.down) | (neighbors & report.lossy)

    def _is_lossy(self, neighbor: int) -> bool:
        return (
            neighbor in self._links.lossy or self._graph.own in self._graph.report(neighbor).lossy
        )


class Digests:
    """Decides when to send a digest, and when a differing one calls for a repair."""

    def __init__(self, graph: Graph) -> None:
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
        if self._graph.is_full_mesh:
            self.send_at = self._unsent_since = math.inf
        else:
            self.send_at = min(now + self._interval_s, self._unsent_since + self._longest_wait_s)

    @property
    def _quiet_s(self) -> float:
        return QUIET_S + QUIET_EACH_NODE_S * len(self._graph.nodes)

    @property
    def _longest_wait_s(self) -> float:
        return MAX_POSTPONED_INTERVALS * self._quiet_s

    @property
    def own(self) -> int:
        """The digest of this node's graph."""
        self._digest = self._digest or self._graph.digest()
        return self._digest

    def take_target(self, now: float) -> int:
        """Return the neighbor that gets the digest that is due, or 0 if this node is the root."""
        self._interval_s = min(MAX_DIGEST_INTERVAL_S, 2 * self._interval_s)
        self.send_at, self._unsent_since = now + self._interval_s, math.inf
        graph = self._graph
        reachable = graph.nodes.keys() - graph.cut_off
        root = min((node for node in reachable if graph.takes_part(node)), default=graph.own)
        return 0 if root == graph.own else graph.next_hops.get(root, root)

    def needs_repair(self, digest: int, now: float) -> bool:
        """True if this node should exchange its state with the sender of a digest."""
        is_changing = now < self._changed_at + self._quiet_s / 2
        if is_changing and now < self._unchecked_since + self._longest_wait_s:
            return False
        self._unchecked_since = math.inf
        return digest != self.own and self.may_repair(now)

    def may_repair(self, now: float) -> bool:
        """Return whether the rate of repairs allows one more, and count it if so."""
        if now < self._repaired_at + REPAIR_PAUSE_S:
            return False
        self._repaired_at = now
        return True
