"""What a router announces, owns and relays, for its node's terminal."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.pod_network.protocol import Fact, relay_fact
from podwire.agents.weave.core.mesh.routes import Routes
from podwire.emulator.base.text.phrases import listed

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from podwire.agents.weave.core.channel import Peer
    from podwire.agents.weave.core.mesh.mesh import Mesh

# A line names this many peers or ranges, and counts the others.
MAX_NAMED: Final = 3


class RouterFacts:
    """A ``ProtocolReport.facts``; its arguments read the router's current run."""

    def __init__(self, mesh: Callable[[], Mesh], ranges: Callable[[], Sequence[str]]) -> None:
        self._mesh = mesh
        self._ranges = ranges
        # The mesh replaces its routing table after each change of the topology.
        self._table: Mapping[int, int] | None = None
        self._topology_facts: list[Fact] = []

    def __call__(self) -> Iterator[Fact]:
        mesh = self._mesh()
        if mesh.routes.unicast is not self._table:
            self._table = mesh.routes.unicast
            self._topology_facts = [*topology_facts(mesh.topology.own.name, mesh.topology.records)]
        yield from self._topology_facts
        if ranges := self._ranges():
            yield Fact(f"owns the addresses {listed(ranges, MAX_NAMED)}")


def topology_facts(own: int, peers: Mapping[int, Peer]) -> Iterator[Fact]:
    """Yield the connections and detours of the peer ``own``, and the pairs that it relays for."""
    names = {name: peer.nickname for name, peer in peers.items()}
    tables = {name: Routes(name, peers).unicast for name in peers}
    others = sorted(tables[own].keys() - {own}, key=names.__getitem__)
    if neighbors := [names[peer] for peer in others if tables[own][peer] == peer]:
        yield Fact(f"announces that it is connected to {listed(neighbors, MAX_NAMED)}")
    for position, peer in enumerate(others):
        if (hop := tables[own][peer]) != peer:
            detour = f"sends packets for {names[peer]} through {names[hop]}"
            yield Fact(detour, f"no longer {detour}")
        for other in others[position + 1 :]:
            # The two directions can take different paths.
            if own in _relays(peer, other, tables) or own in _relays(other, peer, tables):
                yield relay_fact(names[peer], names[other])


def _relays(
    source: int, destination: int, tables: Mapping[int, Mapping[int, int]]
) -> Iterator[int]:
    """Yield the peers between two connected ones; each is nearer to the destination."""
    hop = source
    while (hop := tables[hop][destination]) != destination:
        yield hop
