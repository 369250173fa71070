"""The vote on the peers of the first ring: Paxos, whose messages are the claims of all nodes.

Theory of operation: each node knows what every node has promised and accepted, and gossips all of
it.  A proposer promises its own new proposal; others who hear of it promise it as well.  When a
quorum has, the proposer accepts it, with the value that one of them had accepted before or with all
nodes it knows.  Nodes that promised it accept it too, and a value that a quorum accepted is chosen:
every later proposal takes it over.

Only the proposer needs the other nodes' claims, so they are unicast to it if it is reachable;
upstream's peers broadcast them.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.ipam.messages import (
    AcceptedValue,
    NodeClaims,
    NodeId,
    ProposalId,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

NO_PROPOSAL: Final = ProposalId(0, NodeId(0, 0))
NO_CLAIMS: Final = NodeClaims(NO_PROPOSAL, NO_PROPOSAL, AcceptedValue((), NO_PROPOSAL))
# The limit of nodes in one vote, in which each restart of a node counts.  Upstream has no limit.
MAX_NODES: Final = 4096


class Vote:
    """One node's part in the vote."""

    def __init__(self, node: NodeId, quorum: int, own: NodeClaims | None = None) -> None:
        """``quorum`` nodes choose a value; it is more than half of all.

        ``own`` is what this node promised and accepted before it was restarted.
        """
        self.node = node
        self.quorum = quorum
        self._claims: dict[NodeId, NodeClaims] = {} if own is None else {node: own}

    @property
    def claims(self) -> Mapping[NodeId, NodeClaims]:
        """What each node has promised and accepted, as far as this one knows."""
        return self._claims

    @property
    def own(self) -> NodeClaims | None:
        """What this node has promised and accepted; None: it has not taken part."""
        return self._claims.get(self.node)

    @property
    def has_proposal(self) -> bool:
        """True if any node has made a proposal."""
        return any(known.promise != NO_PROPOSAL for known in self._claims.values())

    def propose(self) -> None:
        """Make a proposal that comes after all others."""
        last = max((max(known[:2]) for known in self._claims.values()), default=NO_PROPOSAL)
        own = self._claims.get(self.node, NO_CLAIMS)
        promise = ProposalId(last.round + 1, self.node)
        self._claims[self.node] = own._replace(promise=promise)
        if self.quorum == 1:
            self.decide()

    @property
    def proposer(self) -> NodeId:
        """The node that made the latest known proposal."""
        latest = max((known.promise for known in self._claims.values()), default=NO_PROPOSAL)
        return latest.proposer

    def learn(self, claims: Mapping[NodeId, NodeClaims]) -> bool:
        """Merge other nodes' claims; return True if any were new, so ``decide`` must run."""
        is_new = False
        for node, received in claims.items():
            known = self._claims.get(node)
            if known is None:
                if len(self._claims) < MAX_NODES:
                    self._claims[node] = received
                    is_new = True
                continue
            if received.promise > known.promise:
                known = known._replace(promise=received.promise)
            if received.accepted > known.accepted:
                known = NodeClaims(known.promise, received.accepted, received.accepted_value)
            is_new |= known != self._claims[node]
            self._claims[node] = known
        return is_new

    def decide(self) -> bool:
        """Promise and accept as Paxos requires; return True if this node's claims changed."""
        before = self._claims.get(self.node, NO_CLAIMS)
        promise = max(known.promise for known in self._claims.values())
        own = before._replace(promise=promise)
        if promise.proposer == self.node:
            promised = [known for known in self._claims.values() if known.promise == promise]
            if len(promised) >= self.quorum:
                best = max(promised, key=lambda known: known.accepted)
                value = best.accepted_value
                if best.accepted == NO_PROPOSAL:
                    value = AcceptedValue(tuple(node.name for node in self._claims), promise)
                own = NodeClaims(promise, promise, value)
        for known in self._claims.values():
            if known.accepted == promise:
                own = NodeClaims(promise, promise, known.accepted_value)
                break
        self._claims[self.node] = own
        return own != before

    def chosen(self) -> tuple[int, ...] | None:
        """The peers of the first ring, as soon as a quorum has accepted them."""
        accepted = [known for known in self._claims.values() if known.accepted != NO_PROPOSAL]
        counts = Counter(known.accepted_value.origin for known in accepted)
        for known in accepted:
            if counts[known.accepted_value.origin] >= self.quorum:
                return known.accepted_value.peers
        return None
