"""Which node has which subnets of the pod network, and the routes that follow.

Nodes take subnets for their pods by themselves (``subnets``).  If two have the same one, the node
that started first keeps it, and the other takes another and moves its pods.  All nodes know this
rule, so they agree before the other has a new subnet.

A node that joins advertises its start in the tag ``podwire:since``.  A node without that tag, such
as one that the cluster starts with, counts as the oldest.  The name that comes first wins a tie.

A suspected node keeps its routes; those of a node that failed or left are removed.  If the direct
link to a node is avoided, its pods are reached through the first relay of its path.

A member's change recomputes only its subnets, whatever the cluster size.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.tags import NodeTags
from podwire.emulator.base.sharing import shared
from podwire.emulator.net.addr import IP_MAX, Prefix

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.gossip.core.streams import MemberRecord


class PodRoute(NamedTuple):
    """The route to the pods of ``node``, by its own address or by that of a ``relay``.

    With IPv6, the route to a node's first subnet also leads to its ``subnet6``.  ``reason`` says
    why the relay was chosen, unless that is only the lack of a good direct link.
    """

    subnet: Prefix
    gateway: int
    node: str
    relay: str = ""
    subnet6: Prefix | None = None
    reason: str = ""

    @property
    def note(self) -> str:
        """What the route is for, for traces."""
        if self.reason:
            return f"pods of {self.node}, through {self.relay}: {self.reason}"
        return _note(self.node, self.relay)


@shared
def _note(node: str, relay: str) -> str:
    if not relay:
        return f"pods of {node}"
    return f"pods of {node}, through {relay}: the direct link is missing, broken or lossy"


class NodeIps(NamedTuple):
    """A node's own addresses; ``ip6`` is 0 without IPv6."""

    ip: int
    ip6: int


class _Node(NamedTuple):
    """What a node's Meta means for the routes; ``subnets`` are those that are accepted."""

    meta: bytes
    ip: int
    subnets: tuple[Prefix, ...]
    rejected: tuple[Prefix, ...] = ()
    subnet6: Prefix | None = None
    since_ms: int = 0
    ip6: int = 0


_NO_NODE: Final = _Node(b"", 0, ())


@shared
def _read_node(meta: bytes, pod_cidr: Prefix, length: int) -> _Node | None:
    """Return None for a member that is no node; raise GossipMessageError for invalid tags."""
    tags = NodeTags.parse(meta)
    if tags is None:
        return None
    accepted, rejected = [], []
    for subnet in dict.fromkeys(tags.pods):
        if subnet.length == length and subnet.network in pod_cidr:
            accepted.append(subnet)
        else:
            rejected.append(subnet)
    subnets = tuple(accepted), tuple(rejected)
    return _Node(meta, tags.ip, *subnets, tags.pods6, tags.since_ms, tags.ip6)


@shared
def _in_order(*names: str) -> tuple[str, ...]:
    return tuple(sorted(names))


@shared
def _pod_route(
    subnet: Prefix, gateway: int, node: str, relay: str, subnet6: Prefix | None
) -> PodRoute:
    return PodRoute(subnet, gateway, node, relay, subnet6)


class PodRoutes:
    """The routes of the node ``own_name`` to the pods of all others.

    Only subnets of ``pod_cidr`` that have this length are accepted, and only the IPv6 subnet that
    ``subnet6_of`` returns for a node's first one.
    """

    def __init__(
        self,
        own_name: str,
        pod_cidr: Prefix,
        length: int,
        subnet6_of: Callable[[Prefix], Prefix | None] = lambda subnet: None,
    ) -> None:
        self._subnet6_of = subnet6_of
        # The IPv6 subnet of each node that has a valid one.
        self._ipv6: dict[str, Prefix] = {}
        self._own_name = own_name
        self._pod_cidr = pod_cidr
        self._length = length
        # Each node that is not gone.
        self._nodes: dict[str, _Node] = {}
        # The nodes that have a subnet, beginning with the one that keeps it.
        self._owners: dict[Prefix, tuple[str, ...]] = {}
        # The subnets that several nodes claim, and by node the messages about its invalid tags.
        self._shared: set[Prefix] = set()
        self._invalid: dict[str, list[str]] = {}
        # The first relay to each node that is not reached directly.
        self._next_hops: dict[str, str] = {}
        self._reasons: dict[str, str] = {}
        self._routes: dict[Prefix, PodRoute] = {}
        # Subnets whose routes may have changed.
        self._open: set[Prefix] = set()
        # The names of the other nodes, by their addresses.
        self.names: dict[int, str] = {}
        self._other_nodes: dict[str, NodeIps] | None = None

    # -- what changes ------------------------------------------------------------------------------

    def update(self, member: MemberRecord) -> None:
        """Apply a member's record, or its removal."""
        name = member.name
        if member.state in GONE:
            self._invalid.pop(name, None)
            self._replace(name, None)
            return
        known = self._nodes.get(name)
        if known is not None and known.meta == member.meta:
            return
        self._invalid.pop(name, None)
        try:
            node = _read_node(member.meta, self._pod_cidr, self._length)
        except GossipMessageError as error:
            self._invalid[name] = [f"{name}: {error}"]
            node = None
        self._replace(name, node)
        if node is None:
            return
        for subnet in node.rejected:
            text = f"{name}: {subnet} is not a /{self._length} of {self._pod_cidr}"
            self._invalid.setdefault(name, []).append(text)
        if node.subnets and (expected := self._subnet6_of(node.subnets[0])) is not None:
            if node.subnet6 is not None and node.subnet6 == expected:
                self._ipv6[name] = node.subnet6
            else:
                text = f"{name}: podcidr6 must be {expected}, got {node.subnet6 or 'none'}"
                self._invalid.setdefault(name, []).append(text)

    def _replace(self, name: str, node: _Node | None) -> None:
        known = self._nodes.pop(name, _NO_NODE)
        self._ipv6.pop(name, None)
        old_ip, before = known.ip, known.subnets
        ip, after = (0, ()) if node is None else (node.ip, node.subnets)
        if node is not None:
            self._nodes[name] = node
        for subnet in before:
            if subnet not in after:
                self._remove_owner(subnet, name)
        for subnet in after:
            if subnet not in before:
                owners = self._owners[subnet] = _in_order(*self._owners.get(subnet, ()), name)
                if len(owners) > 1:
                    self._shared.add(subnet)
        for subnet in self._shared.intersection((*before, *after)):
            self._owners[subnet] = self._ranked(self._owners[subnet])
        self._open.update(before, after)
        if node is None or (ip, node.ip6) != (old_ip, known.ip6):
            self._other_nodes = None
        if ip != old_ip:
            if self.names.get(old_ip) == name:
                del self.names[old_ip]
            if node is not None and name != self._own_name:
                self.names[ip] = name
            for other, relay in self._next_hops.items():
                if relay == name:
                    self._reroute(other)

    def _ranked(self, names: tuple[str, ...]) -> tuple[str, ...]:
        """Sort the claimants of a subnet, the winner first."""
        return tuple(sorted(names, key=lambda name: (self._nodes[name].since_ms, name)))

    def _remove_owner(self, subnet: Prefix, name: str) -> None:
        owners = self._owners[subnet] = tuple(each for each in self._owners[subnet] if each != name)
        if len(owners) < 2:
            self._shared.discard(subnet)
        if not owners:
            del self._owners[subnet]

    def set_next_hops(self, next_hops: Mapping[str, str]) -> None:
        """Set the first relay to each node that is not reached directly."""
        if next_hops == self._next_hops:
            return
        before, self._next_hops = self._next_hops, dict(next_hops)
        for name in before.keys() | self._next_hops.keys():
            if before.get(name) != self._next_hops.get(name):
                self._reroute(name)

    def set_reasons(self, reasons: Mapping[str, str]) -> None:
        """Set the ``PodRoute.reason`` for each node that has one."""
        for name, _ in reasons.items() ^ self._reasons.items():
            self._reroute(name)
        self._reasons = dict(reasons)

    def _reroute(self, name: str) -> None:
        """Recompute the routes to a node whose path has changed."""
        if name in self._nodes:
            self._open.update(self._nodes[name].subnets)

    # -- what follows ------------------------------------------------------------------------------

    def take_changes(self) -> dict[Prefix, PodRoute | None]:
        """Return the routes that changed since the last call; None for those that are gone."""
        changes: dict[Prefix, PodRoute | None] = {}
        for subnet in sorted(self._open):
            route = self._route(subnet)
            if route != self._routes.get(subnet):
                changes[subnet] = route
                if route is None:
                    del self._routes[subnet]
                else:
                    self._routes[subnet] = route
        self._open.clear()
        return changes

    def _route(self, subnet: Prefix) -> PodRoute | None:
        owners = self._owners.get(subnet)
        if not owners or owners[0] == self._own_name:
            return None
        name = owners[0]
        relay = self._next_hops.get(name, "")
        node = self._nodes[name]
        subnet6 = self._ipv6.get(name) if subnet == node.subnets[0] else None
        if relay in self._nodes:
            route = _pod_route(subnet, self._nodes[relay].ip, name, relay, subnet6)
            return route._replace(reason=self._reasons[name]) if name in self._reasons else route
        return _pod_route(subnet, node.ip, name, "", subnet6)

    def next_hop(self, name: str) -> str:
        """The node that gets the packets for a node's pods; "" without a route."""
        routes = map(self._routes.get, self._nodes.get(name, _NO_NODE).subnets)
        return next((each.relay or name for each in routes if each and each.node == name), "")

    def other_nodes(self) -> Mapping[str, NodeIps]:
        """Return the addresses of the other nodes that are not gone, by their names.

        The result is the same object until an address changes.
        """
        if self._other_nodes is None:
            self._other_nodes = {
                name: NodeIps(ip, self._nodes[name].ip6) for ip, name in self.names.items()
            }
        return self._other_nodes

    def owner_of_tunnel_address(self, address: int) -> str:
        """Return the node whose subnet starts with this address, or "" if there is none."""
        owners = self._owners.get(Prefix(address, self._length)) if address <= IP_MAX else None
        if owners:
            return owners[0]
        return next((name for name, own in self._ipv6.items() if own.network == address), "")

    @property
    def subnets_of_others(self) -> frozenset[Prefix]:
        """The subnets that other nodes claim."""
        alone = (self._own_name,)
        return frozenset(subnet for subnet, owners in self._owners.items() if owners != alone)

    @property
    def has_conflicts(self) -> bool:
        """True if any subnet has several claimants."""
        return bool(self._shared)

    @property
    def lost(self) -> list[tuple[Prefix, str]]:
        """Return the subnets that this node must cede, with the names of their other owners."""
        own = self._own_name
        shared = ((subnet, self._owners[subnet]) for subnet in sorted(self._shared))
        return [(subnet, owners[0]) for subnet, owners in shared if own in owners[1:]]

    @property
    def problems(self) -> list[str]:
        """What is wrong with the subnets of all nodes."""
        texts = [text for _, texts in sorted(self._invalid.items()) for text in texts]
        for subnet in sorted(self._shared):
            first, *others = self._owners[subnet]
            texts += [f"{name} and {first} both have {subnet}" for name in others]
        return texts
