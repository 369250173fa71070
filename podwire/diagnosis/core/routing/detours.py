"""Joins the first hops that nodes report into whole detours, and describes their relays.

With gossip routing, a node whose link to a target is broken sends the packets to a relay, and knows
only that first hop.  If a sends the packets for z to b, b sends them to c, and c has no detour to
z, the relays between a and z are b and c.  The two directions of a link can have different relays.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.obstacle import listed
from podwire.emulator.base.text import phrases
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import AddressRouting

# A sentence names this many relays of one path.
MAX_RELAYS_NAMED: Final = 6


def relays_between(evidence: Evidence, source: str, target: str) -> list[str]:
    """Return the nodes that relay from ``source`` to ``target``, in order.

    The list is empty without a detour, and while the first hops form a loop.  It ends early at a
    relay whose state was not read.
    """
    relays: dict[str, None] = {}
    node = evidence.nodes.get(source)
    while node is not None and (hop := node["detours"].get(target)):
        if hop == source or hop in relays:
            return []
        relays[hop] = None
        node = evidence.nodes.get(hop)
    return list(relays)


def address_routing(evidence: Evidence, source: str, address: str) -> AddressRouting | None:
    """Return how a node relays packets for another node's own address; None if it does not.

    A node that shares its address with the control plane or etcd takes no part.
    """
    topology, node = evidence.topology, evidence.nodes.get(source)
    routing = node["address_routing"] if node else None
    target = topology.by_address.get(parse_address(address)) if routing else None
    if target is None or target.kind != "node":
        return None
    with_servers = {server.runs_on for server in topology.of_kind("server")}
    return routing if with_servers.isdisjoint((source, target.name)) else None


def with_reason(text: str, evidence: Evidence, source: str, target: str) -> str:
    """Append to the description of a detour why its source has chosen it, if it says so."""
    node = evidence.nodes.get(source)
    reason = None if node is None else node["detour_reasons"].get(target)
    return f"{text}: {reason}" if reason else text


def in_order(relays: Sequence[str]) -> str:
    """Return "a, b and c", or the ends of a longer path with its length."""
    if len(relays) <= MAX_RELAYS_NAMED:
        return phrases.listed(relays)
    return f"{len(relays)} relays ({relays[0]}, {relays[1]}, ..., {relays[-1]})"


def paths_around(evidence: Evidence, one: str, other: str) -> list[list[str]]:
    """Return the relays for each direction of a link that has a detour."""
    paths = relays_between(evidence, one, other), relays_between(evidence, other, one)
    return [path for path in paths if path]


def through(evidence: Evidence, links: Collection[tuple[str, str]]) -> str:
    """Return "through a and b" for the relays around links that have detours."""
    paths = []
    for link in links:
        paths += paths_around(evidence, *link)
    relays = set[str]().union(*paths)
    # An order exists only if a single path has all of the relays.
    if len(links) == 1 and len(relays) == len(paths[0]):
        return f"through {in_order(paths[0])}"
    return f"through {listed(relays, 'machines')}"


def examples(evidence: Evidence, links: Collection[tuple[str, str]]) -> list[str]:
    """Return a sentence on the longest detour around several links, if it has several relays.

    A single link needs none, because its cause names the relays in their order.
    """
    if len(links) < 2:
        return []
    directions = []
    for one, other in links:
        directions += [(one, other), (other, one)]
    source, target = max(directions, key=lambda ends: len(relays_between(evidence, *ends)))
    relays = relays_between(evidence, source, target)
    if len(relays) < 2:
        return []
    return [f"The longest detour, from {source} to {target}, goes through {in_order(relays)}."]
