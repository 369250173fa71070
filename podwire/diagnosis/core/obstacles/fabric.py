"""Finds the paths between machines through routers, and the obstacles on them.

On a single segment, a fault affects only the machines at its ends.  With routers, it can separate
distant machines, and whether it does depends on the other faults::

                 ┌─ spine-0 ─┐
    node-0 ─ tor-0           tor-1 ─ node-1
                 └─ spine-1 ─┘

If only spine-0 fails, the nodes still have a path, and lose just the packets that a route still
sends there.  If the link from tor-0 to spine-1 fails too, the two faults are a *cut set*: together
they leave no path, and neither is spare.  Each of them then lies between node-0 and node-1.

Only routed clusters import this module.
"""

from __future__ import annotations

from functools import partial
from itertools import permutations
from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.model.finding import Depth, causing
from podwire.diagnosis.core.model.obstacle import Breaks, listed, sides
from podwire.diagnosis.core.views.places import route_to
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.obstacle import Obstacle
    from podwire.emulator.host.control.node_state import Route
    from podwire.emulator.net.topology import Interface, Port


class Crossing(NamedTuple):
    """One direction of the link between two machines."""

    near: str
    far: str
    segment: str


class Fabric:
    """The routers, links and routing tables of the evidence, and the obstacles among them."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.topology = evidence.topology
        self.routers = frozenset(router.name for router in self.topology.of_kind("router"))
        # The interfaces of routers, by segment.
        self.routers_on: dict[str, list[Port]] = {}
        for segment, ports in self.topology.ports.items():
            self.routers_on[segment] = [port for port in ports if port.machine.name in self.routers]
        # The obstacles that can cut a path.
        self.obstacles: list[Obstacle] = []
        # The results of ``cut_set``, by its arguments.
        self._cut_sets: dict[tuple[str, str, bool], list[Obstacle]] = {}

    def add(self, obstacles: Sequence[Obstacle]) -> None:
        """Take these obstacles into account, and set ``lies_between`` of those on a path."""
        self._cut_sets.clear()
        for obstacle in obstacles:
            if obstacle.finding.depth is Depth.KERNEL:
                continue  # Wrong kernel state cuts no link and ends no session.
            if obstacle.breaks & (Breaks.PODS | Breaks.ROUTES):
                self.obstacles.append(obstacle)
            if self._is_part_of_paths(obstacle):
                obstacle.lies_between = partial(self._lies_between, obstacle)

    def _is_part_of_paths(self, obstacle: Obstacle) -> bool:
        """Return whether an obstacle is a link, a router, or between a router and its neighbor."""
        if obstacle.segment:
            return True
        if not self._routers_of(obstacle):
            return False
        if not obstacle.peers:
            return True
        # A fault between distant machines lies on no path.
        return bool(self._segments(obstacle.nodes) & self._segments(obstacle.peers))

    def _routers_of(self, obstacle: Obstacle) -> frozenset[str]:
        return (obstacle.nodes | obstacle.peers) & self.routers

    # The topology

    def nics(self, name: str) -> list[Interface]:
        """Return a machine's interfaces, without that of the management network."""
        machine = self.topology.by_name.get(name)
        if machine is None:
            return []
        return [nic for nic in machine.interfaces if nic.segment != MANAGEMENT]

    def nic(self, name: str, device: str) -> Interface | None:
        """Return the one of a machine's ``nics`` that has the name ``device``, or None."""
        for nic in self.nics(name):
            if nic.name == device:
                return nic
        return None

    def _segments(self, names: Iterable[str]) -> set[str]:
        """Return the segments to which any of these machines is attached."""
        segments = set()
        for name in names:
            for nic in self.nics(name):
                segments.add(nic.segment)
        return segments

    def neighbour(self, nic: Interface, ip: int) -> str:
        """Return the machine that answers ARP for an address on an interface's link, or ""."""
        if owner := self.topology.by_address.get(ip):
            name = owner.name
        else:
            name = dict(self.topology.floating).get(ip, "")
        return name if nic.segment in self._segments([name]) else ""

    def via(self, crossing: Crossing) -> str:
        """Return the address of the far end of a link."""
        on_link = [nic for nic in self.nics(crossing.far) if nic.segment == crossing.segment]
        return format_ip(on_link[0].addresses[0].ip)

    # Paths

    def path(self, start: str, goal: str) -> list[Crossing]:
        """Return a shortest path through routers, whatever has failed; empty if there is none."""
        return self._shortest_path(start, goal, avoiding=(), needs_sessions=False)

    def _shortest_path(
        self, start: str, goal: str, *, avoiding: Sequence[Obstacle], needs_sessions: bool
    ) -> list[Crossing]:
        """Search breadth-first for a path that no obstacle closes; empty if there is none."""
        goal_segments = self._segments([goal])
        paths: dict[str, list[Crossing]] = {start: []}
        queue = [start]
        for name in queue:
            for crossing in self._crossings_from(name, goal, goal_segments):
                if crossing.far in paths:
                    continue
                if self._is_closed(crossing, avoiding, needs_sessions=needs_sessions):
                    continue
                paths[crossing.far] = [*paths[name], crossing]
                if crossing.far == goal:
                    return paths[goal]
                queue.append(crossing.far)
        return []

    def _crossings_from(self, name: str, goal: str, goal_segments: set[str]) -> Iterator[Crossing]:
        """Yield the links from a machine to the goal and to routers; nothing else forwards."""
        for nic in self.nics(name):
            if nic.segment in goal_segments:
                yield Crossing(name, goal, nic.segment)
            for port in self.routers_on[nic.segment]:
                yield Crossing(name, port.machine.name, nic.segment)

    def _is_closed(
        self, crossing: Crossing, obstacles: Sequence[Obstacle], *, needs_sessions: bool
    ) -> bool:
        """Return whether one of the obstacles makes a link unusable."""
        # Routers always need each other's routes, but a node can use its default route.
        needs_routes = needs_sessions or self.routers >= {crossing.near, crossing.far}
        for obstacle in obstacles:
            is_relevant = needs_routes or Breaks.PODS in obstacle.breaks
            if is_relevant and obstacle.is_on_link(*crossing):
                return True
        return False

    # Obstacles on paths

    def cut_set(self, one: str, other: str, *, needs_sessions: bool = False) -> list[Obstacle]:
        """Return obstacles that together leave no path between two machines; none is spare.

        With ``needs_sessions``, the machines themselves must exchange routes with their routers.
        """
        key = one, other, needs_sessions
        if key not in self._cut_sets:
            self._cut_sets[key] = self._find_cut_set(one, other, needs_sessions=needs_sessions)
        return self._cut_sets[key]

    def _find_cut_set(self, one: str, other: str, *, needs_sessions: bool) -> list[Obstacle]:
        def has_path(avoiding: Sequence[Obstacle]) -> bool:
            path = self._shortest_path(one, other, avoiding=avoiding, needs_sessions=needs_sessions)
            return bool(path)

        if not self.obstacles or has_path(self.obstacles):
            return []
        # Drop the least fundamental obstacles first, so that the root causes remain.
        needed = self.obstacles
        for candidate in sorted(needed, key=lambda obstacle: obstacle.finding.depth, reverse=True):
            others = [obstacle for obstacle in needed if obstacle is not candidate]
            if not has_path(others):
                needed = others
        return needed

    def _is_in_cut_set(
        self, obstacle: Obstacle, one: str, other: str, *, needs_sessions: bool = False
    ) -> bool:
        cut_set = self.cut_set(one, other, needs_sessions=needs_sessions)
        return any(member is obstacle for member in cut_set)

    def blocking(self, crossing: Crossing) -> Obstacle | None:
        """Return the failed machine or link that loses all packets of a crossing, or None."""
        for obstacle in self.obstacles:
            if obstacle.loses_all_packets and obstacle.is_on_link(*crossing):
                return obstacle
        return None

    def _lies_between(self, obstacle: Obstacle, pair: tuple[str, str]) -> bool:
        """Return whether an obstacle loses some or all packets between two machines."""
        one, other = map(self._attached_machine, pair)
        if not self.nics(one) or not self.nics(other):
            return False
        is_on_path = self._is_on_shortest_path(obstacle, one, other)
        if is_on_path and (obstacle.filters_transit or self._protocols_routing_into(obstacle)):
            return True
        breaks_only_routes = Breaks.PODS not in obstacle.breaks
        return self._is_in_cut_set(obstacle, one, other, needs_sessions=breaks_only_routes)

    def _attached_machine(self, name: str) -> str:
        """Return the machine whose links a server shares; for any other machine, itself."""
        machine = self.topology.by_name.get(name)
        if machine is not None and machine.runs_on:
            return machine.runs_on
        return name

    def _is_on_shortest_path(self, obstacle: Obstacle, one: str, other: str) -> bool:
        """Return whether an obstacle has routers, each on a shortest path between two machines."""
        routers = self._routers_of(obstacle)
        distance = len(self.path(one, other))
        for router in routers:
            if len(self.path(router, one)) + len(self.path(router, other)) != distance:
                return False
        return bool(routers)

    # Consequences

    def state_consequences(self) -> None:
        """Rewrite the causes of failed routers and links with their current effect on traffic."""
        for obstacle in self.obstacles:
            if obstacle.lies_between is not None and obstacle.is_physical:
                obstacle.finding = causing(obstacle.finding, self._consequence(obstacle))

    def _consequence(self, obstacle: Obstacle) -> str:
        """Return a clause on what a failed router or link does; "" keeps the present one."""
        groups = self._equivalent_hosts()
        routed_pairs = [pair for pair in permutations(groups, 2) if len(self.path(*pair)) > 1]
        if not routed_pairs:
            return ""

        severed = [pair for pair in routed_pairs if self._is_in_cut_set(obstacle, *pair)]
        if severed:
            near, far = next(sides(severed))
            return f"{_members(groups, near)} cannot reach {_members(groups, far)}"

        protocols = self._protocols_routing_into(obstacle)
        if "bird" in protocols:
            return "the flows that hash to it are lost until BGP's hold time ends"
        if protocols:
            return "the flows that static routes still send there are lost"

        if not self._routers_of(obstacle):
            return ""
        if any(self.cut_set(min(obstacle.nodes), peer) for peer in obstacle.peers):
            return ""  # The link's own ends have no other path.
        return "traffic takes the remaining paths, with less capacity and redundancy"

    def _equivalent_hosts(self) -> dict[str, list[str]]:
        """Group the nodes and clients that have the same links and obstacles, by one of each group.

        The members of a group have the same paths, so a rack of 40 nodes needs only one search.
        """
        groups: dict[object, list[str]] = {}
        for host in self.topology.of_kind("node", "machine", "client"):
            if host.name in self.evidence.silent or host.name in self.evidence.starting:
                continue
            segments = tuple(nic.segment for nic in host.interfaces)
            roles = []
            for obstacle in self.obstacles:
                roles.append((host.name in obstacle.nodes, host.name in obstacle.peers))
            groups.setdefault((segments, tuple(roles)), []).append(host.name)
        return {self._representative(names): names for names in groups.values()}

    def _representative(self, names: Sequence[str]) -> str:
        """Return the first machine whose routes are known, or else the first."""
        for name in names:
            if name in self.evidence.nodes:
                return name
        return names[0]

    # The routing tables

    def _routes(self, name: str) -> Sequence[Route]:
        """Return the routes of a machine's root namespace; none if its state was not read."""
        state = self.evidence.nodes.get(name)
        return state["namespaces"][0]["routes"] if state else ()

    def lookup(self, name: str, ip: int) -> Route | None:
        """Return the route of a machine's main table that is used for an address, or None."""
        return route_to(format_ip(ip), self._routes(name))

    def _protocols_routing_into(self, obstacle: Obstacle) -> set[str]:
        """Return the protocols of the routes whose next hop is behind a failed link or machine."""
        protocols = set()
        for name in (*self.routers, *self._equivalent_hosts()):
            for route in self._routes(name):
                crossing = self._first_crossing(name, route)
                if crossing is not None and self.blocking(crossing) is obstacle:
                    protocols.add(route["protocol"])
        return protocols

    def _first_crossing(self, name: str, route: Route) -> Crossing | None:
        """Return the link to a route's next hop; None if that is not a neighbor."""
        if not route["via"]:
            return None
        nic = self.nic(name, route["device"])
        if nic is None:
            return None
        next_hop = self.neighbour(nic, parse_address(route["via"]))
        return Crossing(name, next_hop, nic.segment) if next_hop else None


def _members(groups: dict[str, list[str]], representatives: Iterable[str]) -> str:
    """Return a phrase that names the members of some groups of equivalent hosts."""
    names = []
    for representative in representatives:
        names += groups[representative]
    return listed(names, "machines")
