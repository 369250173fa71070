"""Chooses flows that test every next hop of the routes that have several.

``flow_plan`` has only the connections that must work in any cluster, so a route can be on none of
their paths: one from a client outside to pods or ClusterIPs, or one that a sample has left out.
Nobody may need such a connection, so it is no fault if all of its paths fail.  But if only some do,
the route is meant to work, and one of its next hops does not.
"""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.flows.flow_plan import ends_of
from podwire.diagnosis.core.views.places import places
from podwire.emulator.net.addr import Prefix, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.diagnosis.core.model.attempt import Exchange, Flow
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.views.places import NetworkNamespace

# Few enough for the walker to follow each one, instead of letting them share walks.
MAX_FLOWS: Final = 256
# Of each kind of destination behind one route: Services, pods and nodes.
MAX_TARGETS: Final = 2


def depends_on_next_hop(share: float, exchanges: Iterable[Exchange]) -> bool:
    """Return whether only a share of a flow's connections fail, after a choice of next hops."""
    steps = (step for exchange in exchanges for step in exchange.steps)
    return share < 1 and any(step["next_hops"] for step in steps)


def multipath_flows(evidence: Evidence) -> list[Flow]:
    """Return flows to the destinations of multipath routes; those of BGP's routes come last."""
    static: list[Flow] = []
    learned: list[Flow] = []
    for view in map(evidence.of_version, evidence.versions):
        for place in places(view):
            for prefix, is_learned in _multipath_routes(place):
                flows = learned if is_learned else static
                flows += _flows_through(place, prefix, is_learned, view)
    return list(dict.fromkeys(static + learned))[:MAX_FLOWS]


def _multipath_routes(place: NetworkNamespace) -> Iterator[tuple[Prefix, bool]]:
    """Yield the prefix of each route with several next hops, and whether BGP has installed it."""
    # The state lists a route once for each next hop.
    hops = Counter((each["dst"], each["table"], each["protocol"]) for each in place.state["routes"])
    for (prefix, _, protocol), count in hops.items():
        if count > 1:
            yield Prefix.parse_any(prefix), protocol == "bird"


def _flows_through(
    place: NetworkNamespace, prefix: Prefix, is_learned: bool, evidence: Evidence
) -> Iterator[Flow]:
    """Connect the clients that can use a route with some of the destinations behind it."""
    if not prefix.length and evidence.topology.is_routed:
        return  # the planned flows between racks take the default routes
    ends = evidence.derived(ends_of)
    if is_learned:
        # The flows between nodes have tested the routes to pods and nodes.
        clients, kinds = ends.outside, [ends.service_targets]
    else:
        clients, kinds = [], [ends.service_targets, ends.pod_targets, ends.node_targets]
        for client in (*ends.outside, *ends.nodes, *ends.pods):
            owner = evidence.owners.get(client.source)
            if owner and (owner.node, owner.namespace["name"]) == place.key:
                clients.append(client)
        # A router only forwards the connections of others.
        clients = clients or [*ends.outside, *ends.nodes]
    for targets in kinds:
        behind = (target for target in targets if parse_address(target.address) in prefix)
        for target in islice(behind, MAX_TARGETS):
            yield from (client.to(target) for client in clients)
