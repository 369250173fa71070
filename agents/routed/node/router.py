"""What a node knows across the runs of its daemon: other nodes, neighbors and next hops."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from podwire.agents.routed.core.directory import Directory
from podwire.agents.routed.node.dataplane import Dataplane
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.graphs.graph import DEFAULT_COST

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Machine
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.stack.ip.fib import Route

# The user's machine, which joins a running cluster, but is not a node.
_LAPTOP: Final = "laptop"


class Router:
    """Validates a protocol's next hops, and passes them to the kernel."""

    def __init__(self, machine: Machine, env: RoleEnv, subnet_len: int) -> None:
        """Raise UsageError if the node cannot have a subnet."""
        self._config = config = machine.config
        self._env = env
        self.name = config.name
        self.directory = Directory(config.site, config.pod_network.pod_cidr, subnet_len)
        self.neighbors: tuple[str, ...] = ()
        self.next_hops: dict[str, str] = {}
        # The routes of a real daemon, from which the next hops then follow.
        self._real_routes: list[Route] | None = None
        # Set once there has been a route to every other node.
        self.has_all_routes = asyncio.Event()
        self._learn(config.nodes)
        self.directory.add(config.name, config.ip)
        self.directory.check_unique(config.name)
        self.dataplane = Dataplane(machine, self.directory)
        self._apply()

    def add_machines(self, machines: Iterable[UnderlayEntry]) -> None:
        """Learn of added nodes; the protocol may have a route to them already."""
        others = {_LAPTOP, *(each.name for each in self._config.machines)}
        self._learn(each for each in machines if each.name not in others)
        self._apply()

    def _learn(self, nodes: Iterable[UnderlayEntry]) -> None:
        neighbors, has_link = dict.fromkeys(self.neighbors), self._config.topology.has_link
        for node in nodes:
            self.directory.add(node.name, node.ip_number)
            is_linked = has_link(self.name, node.name) or has_link(node.name, self.name)
            if is_linked and node.name != self.name:
                neighbors[node.name] = None
        self.neighbors = tuple(neighbors)

    def check_neighbor(self, name: object, where: str) -> None:
        """Raise UsageError unless ``name`` is that of a neighbor."""
        if name not in self.neighbors:
            known = ", ".join(self.neighbors) or "none"
            raise UsageError(f"{where}: {name!r} is not a neighbor of {self.name} ({known})")

    def link_cost(self, neighbor: str) -> int:
        """See ``RoutingProtocol.link_cost``; raise UsageError."""
        self.check_neighbor(neighbor, "link_cost")
        if (graph := self._config.topology.graph) is None:
            return DEFAULT_COST
        return graph.cost(graph.numbers[self.name], graph.numbers[neighbor])

    def set_routes(self, next_hops: object) -> None:
        """See ``RoutingProtocol.set_routes``; raise UsageError."""
        if not isinstance(next_hops, Mapping):
            raise UsageError(f"set_routes: expected a dict of next hops, got {next_hops!r}")
        old = self.next_hops
        new = {node: next_hop for node, next_hop in next_hops.items() if node != self.name}
        if new == old:
            return
        for node, next_hop in new.items():
            if not isinstance(node, str):
                raise UsageError(f"set_routes: expected the name of a node, got {node!r}")
            self.check_neighbor(next_hop, f"set_routes: the next hop to {node}")
        self.next_hops = new
        self._apply()
        self._log_changes(old)

    def adopt_routes(self, routes: Iterable[Route]) -> None:
        """Derive the next hops from the routes that a real daemon has installed."""
        old, self._real_routes = self.next_hops, [*routes]
        self._apply()
        self._log_changes(old)

    def _log_changes(self, old: Mapping[str, str]) -> None:
        new = self.next_hops
        for node in {**old, **new}:
            if node not in new:
                self._env.log_event("route withdrawn", node)
            elif new[node] != old.get(node):
                self._env.log_event("next hop", f"{node} via {new[node]}")

    def _apply(self) -> None:
        if self._real_routes is None:
            self.dataplane.set_routes(self.next_hops)
        else:
            self.next_hops = self.dataplane.adopt_routes(self._real_routes)
        if self.directory.addresses.keys() <= {self.name, *self.next_hops}:
            self.has_all_routes.set()

    def unknown_destinations(self) -> list[str]:
        """Return the names to which the protocol has a route, but which no node has."""
        return [node for node in self.next_hops if node not in self.directory.addresses]
