"""Routes, which every peer computes from the full topology.

There are four tables: to one peer and from one to all, over connections that both ends report as
established (for frames), and over all connections (for gossip).  All are computed on first use
after a change.  With equal topologies every peer gets a broadcast exactly once.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from podwire.agents.weave.core.channel import Connections

if TYPE_CHECKING:
    from collections.abc import Mapping, Set

    from podwire.agents.weave.core.channel import Peer


class _Graph:
    """The graph of peers; ``established`` limits it to connections that carry frames both ways."""

    def __init__(self, peers: Mapping[int, Peer], established: bool) -> None:
        self._peers = peers
        self._established = established
        # The connections that each peer advertises, read on demand.
        self._links: dict[int, frozenset[int]] = {}

    def clear(self) -> None:
        """Forget what was read from the records."""
        self._links.clear()

    def neighbours(self, name: int) -> frozenset[int]:
        """The connections that a peer advertises."""
        links = self._links.get(name)
        if links is None:
            connections = Connections.of(self._peers[name].connections)
            links = connections.established if self._established else connections.names
            self._links[name] = links
        return links

    def next_from(self, name: int, missing: Set[int]) -> Set[int]:
        """Which of the ``missing`` are reached from a peer in one step."""
        ends = missing & self.neighbours(name)
        if self._established:
            return {other for other in ends if name in self.neighbours(other)}
        return ends

    def missing(self, reached: Mapping[int, object]) -> Set[int]:
        """All others."""
        return self._peers.keys() - reached.keys()

    def spread(self, start: int, stop: int | None = None) -> dict[int, int] | None:
        """Search breadth first from ``start``, visiting each level in the order of names.

        Return the peers that were reached, each with the neighbour of ``start`` that leads to it.
        With ``stop``, the search ends when it visits that peer, and returns None if it never does.
        """
        if start not in self._peers:
            return None
        reached = {start: start}
        missing = set(self.missing(reached))
        frontier = [start]
        while frontier:
            following: list[int] = []
            for name in frontier:
                if name == stop or not missing:
                    return reached
                new = self.next_from(name, missing)
                missing -= new
                if name == start:
                    reached |= {other: other for other in new}
                else:
                    reached |= dict.fromkeys(new, reached[name])
                following += new
            following.sort()
            frontier = following
        return reached if stop is None else None


class _Tables:
    def __init__(self, own: int, peers: Mapping[int, Peer], established: bool) -> None:
        self._own = own
        self._graph = _Graph(peers, established)
        self._unicast: dict[int, int] | None = None
        self._broadcast: dict[int, tuple[int, ...]] = {}
        self._shares: dict[int, int] | None = None

    def clear(self) -> None:
        self._graph.clear()
        self._unicast = self._shares = None
        self._broadcast.clear()

    @property
    def unicast(self) -> dict[int, int]:
        if self._unicast is None:
            self._unicast = self._graph.spread(self._own) or {}
        return self._unicast

    @property
    def shares(self) -> dict[int, int]:
        if self._shares is None:
            self._shares = dict(Counter(self.unicast.values()))
            self._shares.pop(self._own, None)
        return self._shares

    def neighbours(self, name: int) -> frozenset[int]:
        return self._graph.neighbours(name)

    def broadcast(self, source: int) -> tuple[int, ...]:
        found = self._broadcast.get(source)
        if found is None:
            reached = self._graph.spread(source, self._own)
            found = ()
            if reached is not None:
                missing = self._graph.missing(reached)
                found = tuple(sorted(self._graph.next_from(self._own, missing)))
            self._broadcast[source] = found
        return found


class Routes:
    """The routes of the peer ``own``; ``peers`` is the topology, which may change at any time."""

    def __init__(self, own: int, peers: Mapping[int, Peer]) -> None:
        self._frames = _Tables(own, peers, established=True)
        self._gossip = _Tables(own, peers, established=False)

    def topology_changed(self) -> None:
        """Invalidate all routes; they are recomputed on demand."""
        self._frames.clear()
        self._gossip.clear()

    @property
    def unicast(self) -> Mapping[int, int]:
        """For frames: the next hop to each peer that can be reached; the own name has itself."""
        return self._frames.unicast

    @property
    def gossip_unicast(self) -> Mapping[int, int]:
        """The same for gossip."""
        return self._gossip.unicast

    @property
    def gossip_shares(self) -> Mapping[int, int]:
        """How many peers are reached through each neighbour, by the routes for gossip."""
        return self._gossip.shares

    def broadcast(self, source: int) -> tuple[int, ...]:
        """Return the neighbours to which this peer relays broadcast frames from ``source``."""
        return self._frames.broadcast(source)

    def gossip_broadcast(self, source: int) -> tuple[int, ...]:
        """The same for gossip."""
        return self._gossip.broadcast(source)
