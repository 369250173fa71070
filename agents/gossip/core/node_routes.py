"""Decides which packets for the nodes' own addresses take the detours of the pods' packets.

The node that sends a packet decides whether it takes a detour: whenever its pods' packets do, or
with ``rerouteNodeTraffic: false`` only if the declared topology lacks the link.  A relay does not
decide again.  It passes the packet along the path, even past a broken link of its own that its own
packets do not leave.  So packets follow the loop-free paths of the pods, whatever each node's
setting.

A relay without these routes sends the packet over its direct link to the destination, where it
arrives or is lost.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping


class NodeHops(NamedTuple):
    """The next node on the path to each node, for the ``own`` packets and for ``relayed`` ones.

    Own packets for a node that is not listed take the direct link, without a tunnel.
    """

    own: Mapping[str, str]
    relayed: Mapping[str, str]


class NodeRouting(NamedTuple):
    """What the cluster file says about the node traffic of the node ``name``.

    ``unlinked`` names the nodes to which the topology has no link, and ``has_gaps`` is True if it
    lacks any link.  ``reroutes`` is the setting ``rerouteNodeTraffic``.  ``servers`` names the
    nodes that share their address with the control plane or etcd, which are never relayed.
    """

    name: str
    unlinked: frozenset[str] = frozenset()
    has_gaps: bool = False
    reroutes: bool = True
    servers: frozenset[str] = frozenset()

    def is_needed(self, *, is_full_mesh: bool) -> bool:
        """True if this node, or one that it may relay for, can have a route to a node."""
        return self.has_gaps or (self.reroutes and not is_full_mesh)

    @property
    def can_reroute(self) -> bool:
        """True if any packets of this node can take a detour, now or after a failure."""
        return (self.has_gaps or self.reroutes) and self.name not in self.servers

    def hops(self, nodes: Collection[str], next_hops: Mapping[str, str]) -> NodeHops:
        """Return the hops to the other live ``nodes``, given the first relay of each detour."""
        detours = {name: hop for name, hop in next_hops.items() if name in nodes and hop in nodes}
        relayed = {name: detours.get(name, name) for name in nodes}
        if self.name in self.servers:
            return NodeHops({}, relayed)
        # The tunnel's own packets must reach each next hop directly.
        direct = self.servers.union(detours.values())
        own = {
            name: hop
            for name, hop in detours.items()
            if (self.reroutes or name in self.unlinked) and name not in direct
        }
        return NodeHops(own, relayed)
