"""Keeps the routes to the nodes' own addresses in step with the paths, while any are needed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.node_routes import NodeRouting
from podwire.agents.gossip.node.traffic import DirectCounters

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.gossip.core.membership import Membership
    from podwire.agents.gossip.core.routing import NodeIps, PodRoutes
    from podwire.agents.gossip.node.families import Dataplanes
    from podwire.agents.gossip.settings import GossipNetworkSettings
    from podwire.agents.pod_network import Machine
    from podwire.emulator.net.graphs.graph import Graph


class NodeDetours:
    """Applies the decisions of ``NodeRouting`` to the kernel."""

    def __init__(
        self,
        network: GossipNetworkSettings,
        machine: Machine,
        graph: Graph | None,
        kernel: Dataplanes,
    ) -> None:
        """``graph`` is the declared topology, if the daemon routes on one."""
        config, settings = machine.config, network.settings
        servers = {each.runs_on for each in config.topology.of_kind("server") if each.runs_on}
        self._routing = NodeRouting(
            config.name,
            frozenset(graph.unlinked_from(config.name) if graph else ()),
            has_gaps=graph is not None and 2 * len(graph.links) < graph.nodes * (graph.nodes - 1),
            reroutes=settings.extensions and settings.reroutes_node_traffic,
            servers=frozenset(servers),
        )
        self._kernel = kernel
        conntrack = machine.kernel.root.netfilter.conntrack
        self._counters = DirectCounters(conntrack, (config.ip, config.ip6), network.ports.vxlan)
        self._others: Mapping[str, NodeIps] = {}
        # What the kernel's routes were last computed from.
        self._is_needed = False
        self._nodes: Mapping[str, NodeIps] = {}
        self._next_hops: dict[str, str] = {}

    def direct_packets(self, member: Membership) -> Mapping[str, tuple[int, int]]:
        """Return the packets sent to and received from each neighbor outside the tunnels."""
        return self._counters.read(member.next_hops) if self._routing.can_reroute else {}

    def is_outdated(self, member: Membership) -> bool:
        """True if the routes have become necessary or unnecessary since the last update."""
        return self._is_needed != self._routing.is_needed(is_full_mesh=member.is_full_mesh)

    def update(self, member: Membership, routes: PodRoutes) -> None:
        """Follow a change of the members or the paths."""
        self._is_needed = self._routing.is_needed(is_full_mesh=member.is_full_mesh)
        others, servers = routes.other_nodes(), self._routing.servers
        if others is not self._others:
            self._others = others
            self._counters.set_nodes({n: ips for n, ips in others.items() if n not in servers})
        nodes = others if self._is_needed else {}
        if nodes != self._nodes or member.next_hops != self._next_hops:
            self._nodes, self._next_hops = nodes, dict(member.next_hops)
            self._kernel.route_nodes(self._routing.hops(nodes, self._next_hops), nodes)
