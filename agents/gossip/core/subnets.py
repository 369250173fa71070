"""Allocates the subnets of a node's pods.

Without coordination, a node takes the next free subnet when its own are full.  The subnets are
divided among the nodes by number, so nodes that cannot communicate, as in a partition, take
different ones.  Only a node whose share is exhausted takes a subnet from another node's share.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import NodeTags
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    import random
    from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence

    from podwire.agents.gossip.core.streams import MemberRecord

# A subnet without pods is kept for this long, because new pods often follow soon.
KEEP_EMPTY_S: Final = 30.0


class Known(NamedTuple):
    """Subnets that others announce, and those of nodes that failed and may come back.

    ``planned`` are those that nodes of the cluster file will take at their first start.
    """

    taken: frozenset[Prefix]
    reserved: frozenset[Prefix]
    planned: frozenset[Prefix] = frozenset()


def known_subnets(members: Iterable[MemberRecord], own_name: str) -> Known:
    """Return the subnets of all members but ``own_name``."""
    taken: set[Prefix] = set()
    reserved: set[Prefix] = set()
    for member in members:
        if member.name == own_name or member.state is MemberState.LEFT:
            continue
        try:
            tags = NodeTags.parse(member.meta)
        except GossipMessageError:
            continue
        if tags is not None:
            (reserved if member.state is MemberState.DEAD else taken).update(tags.pods)
    return Known(frozenset(taken), frozenset(reserved))


def share_of(own: Hashable, first: Sequence[Hashable], now: Sequence[Hashable]) -> tuple[int, int]:
    """Return a node's number and the number of shares; nodes are identified by their sockets.

    The ``first`` nodes of a cluster keep their shares, whichever nodes it has ``now``.  A node at
    the socket of a removed one inherits its share, and other nodes are numbered after all of these.
    """
    numbered = first if own in first else [*dict.fromkeys((*first, *now))]
    return numbered.index(own), len(numbered)


class SubnetPlan(NamedTuple):
    """The subnets of /``length`` in ``pod_cidr``, and the share of node ``number`` of ``nodes``."""

    pod_cidr: Prefix
    length: int
    number: int
    nodes: int

    @property
    def total(self) -> int:
        """How many subnets there are."""
        return 1 << (self.length - self.pod_cidr.length)

    @property
    def first(self) -> Prefix:
        """The first subnet of the node's share."""
        return self._subnet(self.number % self.total)

    def firsts_of_others(self) -> frozenset[Prefix]:
        """Return the first subnet of each other node's share."""
        numbers = range(min(self.nodes, self.total))
        return frozenset(self._subnet(number) for number in numbers if number != self.number)

    def accepts(self, subnet: Prefix) -> bool:
        """True if ``subnet`` is one of them."""
        return subnet.length == self.length and subnet.network in self.pod_cidr

    def choose(self, own: Collection[Prefix], known: Known, rng: random.Random) -> Prefix | None:
        """Return a free subnet, or None if there is none.

        A planned one is taken only if no other is free, and one of a failed node last of all.
        """
        used = {*own, *known.taken}
        exclusions = [used | known.reserved, used]
        if known.planned:
            exclusions.insert(0, used | known.reserved | known.planned)
        for unfit in exclusions:
            for number in self._numbers(rng):
                subnet = self._subnet(number)
                if subnet not in unfit:
                    return subnet
        return None

    def _numbers(self, rng: random.Random) -> Iterator[int]:
        """The own share in its order, then all from a random one on."""
        yield from range(self.number, self.total, self.nodes)
        start = rng.randrange(self.total)
        for step in range(self.total):
            yield (start + step) % self.total

    def _subnet(self, number: int) -> Prefix:
        return Prefix(self.pod_cidr.network + (number << (32 - self.length)), self.length)
