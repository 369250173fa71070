"""Allocates one subnet of each IP family to the Nodes that have none; pure.

The Nodes are the only record, so deleting one releases its subnets.  As upstream, the search
continues after the last allocation, and returns to released subnets only at the end of the range:
other nodes may still have routes for them.

Unlike upstream, a node gets its reservation, or keeps a free subnet in which it already has pods.

Source: k8s.io/kubernetes/pkg/controller/nodeipam/ipam/range_allocator.go and cidrset/cidr_set.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.emulator.kube.apimachinery.node_annotations import POD_SUBNETS
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import annotations_of, object_reference, uid_of
from podwire.emulator.kube.client.resource import NODES
from podwire.emulator.net.addr import Prefix, address_or_none, prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.spec.node_ranges import NodeRange

EXHAUSTED: Final = "CIDRNotAvailable"


def has_subnets(node: Object) -> bool:
    """Return whether a Node's spec has its subnets, which then cannot change."""
    return bool(dig(node, "spec", "podCIDRs"))


def _prefixes(texts: Iterable[str]) -> list[Prefix]:
    return [*filter(None, map(prefix_or_none, texts))]


def _first_free(pool: NodeRange, taken: Iterable[Prefix], start: int) -> Prefix | None:
    """Return the first subnet at or after the address ``start`` that overlaps none of ``taken``."""
    candidate = Prefix(start, pool.length)
    for other in sorted(filter(pool.cidr.overlaps, taken)):
        if candidate.overlaps(other):
            candidate = Prefix(max(candidate.broadcast, other.broadcast) + 1, pool.length)
    return candidate if pool.cidr.covers(candidate) else None


def _wanted(pool: NodeRange, node: Object) -> list[Prefix]:
    """Return the subnets of a range that a node has reserved or uses, in that order."""
    addresses = {address_or_none(x.get("address", "")) for x in items(node, "status", "addresses")}
    reserved = [subnet for ip, subnet in pool.reserved if ip in addresses]
    used = _prefixes(annotations_of(node).get(POD_SUBNETS, "").split(","))
    return [*reserved, *(x for x in used if x.length == pool.length and pool.cidr.covers(x))]


class Allocator:
    """Plans for all Nodes at once, and remembers its allocations until the Nodes show them."""

    def __init__(self, ranges: Sequence[NodeRange]) -> None:
        """``ranges`` has the primary IP family first."""
        self._ranges = ranges
        # By IP version, the address at which the next search starts.
        self._next = {each.cidr.version: each.cidr.network for each in ranges}
        # By the UIDs of Nodes whose spec has no subnets; empty if none was free.
        self._allocated: dict[str, list[Prefix]] = {}

    def plan(self, nodes: Sequence[Object]) -> Plan:
        """Patch the Nodes without subnets, oldest first; report an exhausted range once."""
        waiting = sorted((node for node in nodes if not has_subnets(node)), key=_join_order)
        before = self._allocated
        self._allocated = {uid: before[uid] for uid in map(uid_of, waiting) if uid in before}
        if not waiting:
            return Plan()
        taken = _prefixes(text for node in nodes for text in items(node, "spec", "podCIDRs"))
        taken += [subnet for subnets in self._allocated.values() for subnet in subnets]
        # The search for a free subnet skips these, or an older node could get a newer one's.
        kept = [subnet for pool in self._ranges for _, subnet in pool.reserved]
        kept += [x for node in waiting for pool in self._ranges for x in _wanted(pool, node)]
        actions: list[Action] = []
        for node in waiting:
            uid = uid_of(node)
            if not self._allocated.get(uid):
                self._allocated[uid] = self._allocate(node, taken, kept)
                taken += self._allocated[uid]
            if cidrs := [*map(str, self._allocated[uid])]:
                body = {"metadata": {"uid": uid}, "spec": {"podCIDR": cidrs[0], "podCIDRs": cidrs}}
                actions.append(Patch.of(NODES, node, body))
            elif uid not in before:
                text = f"Node {name_of(node)} status is now: {EXHAUSTED}"
                actions.append(Emit(object_reference(node, NODES), "Normal", EXHAUSTED, text))
        return Plan(tuple(actions))

    def _allocate(self, node: Object, taken: list[Prefix], kept: list[Prefix]) -> list[Prefix]:
        """Return a subnet of each range, or none at all."""
        found = [self._choose(pool, node, taken, kept) for pool in self._ranges]
        return [*filter(None, found)] if all(found) else []

    def _choose(
        self, pool: NodeRange, node: Object, taken: list[Prefix], kept: list[Prefix]
    ) -> Prefix | None:
        for subnet in _wanted(pool, node):
            if not any(map(subnet.overlaps, taken)):
                return subnet
        for start in (self._next[pool.cidr.version], pool.cidr.network):
            if (free := _first_free(pool, (*taken, *kept), start)) is not None:
                self._next[pool.cidr.version] = free.broadcast + 1
                return free
        return None


def _join_order(node: Object) -> tuple[str, int, str]:
    """Order the Nodes of one second by name, with node-2 before node-10."""
    return node["metadata"].get("creationTimestamp", ""), len(name_of(node)), name_of(node)
