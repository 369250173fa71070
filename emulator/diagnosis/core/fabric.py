"""Finds the paths between machines through routers, and the obstacles on them.

Only routed clusters import this module.
"""

from __future__ import annotations

from functools import partial
from itertools import permutations
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.diagnosis.core.finding import Depth, causing
from podwire.emulator.diagnosis.core.obstacle import Breaks, listed, sides
from podwire.emulator.net.addr import Prefix, format_ip, parse_address
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.obstacle import Obstacle
    from podwire.emulator.host.control.node_state import Route
    from podwire.emulator.net.topology import Interface


class Crossing(NamedTuple):
    """One direction of the link between two machines."""

    near: str
    far: str
    segment: str


class Fabric:
    """The routers, links and routing tables of the evidence, and the obstacles among them."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence, self.topology = evidence, evidence.topology
        self.routers = frozenset(each.name for each in self.topology.of_kind("router"))
        self.obstacles: list[Obstacle] = []
        self._cuts: dict[tuple[str, str, bool], list[Obstacle]] = {}
        self.routers_on = {
            name: [port for port in ports if port.machine.name in self.routers]
            for name, ports in self.topology.ports.items()
        }

    def add(self, obstacles: Sequence[Obstacle]) -> None:
        """Take these obstacles into account, and tell those on a path whom they separate."""
        # Wrong kernel state cuts no link and ends no session.
        obstacles = [each for each in obstacles if each.finding.depth is not Depth.KERNEL]
        self.obstacles += (e for e in obstacles if e.breaks & (Breaks.PODS | Breaks.ROUTES))
        self._cuts.clear()
        for each in obstacles:
            # A fault between distant machines lies on no path.
            near, far = (self._segments(names) for names in (each.nodes, each.peers))
            is_local = not each.peers or near & far
            if each.segment or (is_local and (each.nodes | each.peers) & self.routers):
                each.lies_between = partial(self._lies_between, each)

    # The topology

    def nics(self, name: str) -> list[Interface]:
        """Return a machine's interfaces, without that of the management network."""
        machine = self.topology.by_name.get(name)
        found = machine.interfaces if machine else ()
        return [each for each in found if each.segment != MANAGEMENT]

    def nic(self, name: str, device: str) -> Interface | None:
        """Return one of ``nics``, or None."""
        return next((each for each in self.nics(name) if each.name == device), None)

    def _segments(self, names: Iterable[str]) -> set[str]:
        return {nic.segment for name in names for nic in self.nics(name)}

    def neighbour(self, nic: Interface, ip: int) -> str:
        """Return the machine that answers ARP for an address on an interface's link, or ""."""
        owner = self.topology.by_address.get(ip)
        name = owner.name if owner else dict(self.topology.floating).get(ip, "")
        return name if nic.segment in self._segments([name]) else ""

    def via(self, crossing: Crossing) -> str:
        """Return the address of the far end of a link."""
        nic = next(each for each in self.nics(crossing.far) if each.segment == crossing.segment)
        return format_ip(nic.addresses[0].ip)

    def path(self, start: str, goal: str) -> list[Crossing]:
        """Return a shortest path through routers, whatever has failed; empty if there is none."""
        return self._search(start, goal, (), needs_sessions=False)

    def _search(
        self, start: str, goal: str, obstacles: Sequence[Obstacle], *, needs_sessions: bool
    ) -> list[Crossing]:
        paths: dict[str, list[Crossing]] = {start: []}
        queue = [start]
        last = self._segments([goal])
        for name in queue:
            for crossing in self._crossings_from(name, goal, last):
                is_routed = needs_sessions or self.routers >= {name, crossing.far}
                relevant = (each for each in obstacles if is_routed or Breaks.PODS in each.breaks)
                if crossing.far in paths or any(_blocks(each, crossing) for each in relevant):
                    continue
                paths[crossing.far] = [*paths[name], crossing]
                if crossing.far == goal:
                    return paths[goal]
                queue.append(crossing.far)
        return []

    def _crossings_from(self, name: str, goal: str, last: set[str]) -> Iterator[Crossing]:
        for nic in self.nics(name):
            if nic.segment in last:
                yield Crossing(name, goal, nic.segment)
            for port in self.routers_on[nic.segment]:
                yield Crossing(name, port.machine.name, nic.segment)

    def cut_set(self, one: str, other: str, *, needs_sessions: bool = False) -> list[Obstacle]:
        """Return obstacles that together leave no path between two machines; none is spare.

        With ``needs_sessions``, the machines themselves must exchange routes with their routers.
        """
        key = one, other, needs_sessions
        if key not in self._cuts:

            def is_cut(obstacles: Sequence[Obstacle]) -> bool:
                return not self._search(one, other, obstacles, needs_sessions=needs_sessions)

            kept = self.obstacles if self.obstacles and is_cut(self.obstacles) else []
            for each in sorted(kept, key=lambda each: -each.finding.depth):
                if is_cut(fewer := [rest for rest in kept if rest is not each]):
                    kept = fewer
            self._cuts[key] = kept
        return self._cuts[key]

    def blocking(self, crossing: Crossing) -> Obstacle | None:
        """Return what loses all packets on a link, or None."""
        losing = (
            each for each in self.obstacles if Breaks.PODS in each.breaks and each.is_physical
        )
        return next((each for each in losing if _blocks(each, crossing)), None)

    def _lies_between(self, obstacle: Obstacle, pair: tuple[str, str]) -> bool:
        known = self.topology.by_name
        one, other = ((name in known and known[name].runs_on) or name for name in pair)
        if not (self.nics(one) and self.nics(other)):
            return False
        routers = (obstacle.nodes | obstacle.peers) & self.routers
        distance = len(self.path(one, other))
        detours = (len(self.path(each, one) + self.path(each, other)) for each in routers)
        is_on_path = bool(routers) and all(each == distance for each in detours)
        if is_on_path and (obstacle.filters_transit or self._routed_into(obstacle)):
            return True
        cut = self.cut_set(one, other, needs_sessions=Breaks.PODS not in obstacle.breaks)
        return any(each is obstacle for each in cut)

    def state_consequences(self) -> None:
        """Make the causes of failed routers and links say what they do to the traffic now."""
        for each in self.obstacles:
            if each.lies_between is not None and each.is_physical:
                each.finding = causing(each.finding, self._consequence(each))

    def _consequence(self, obstacle: Obstacle) -> str:
        groups = self._groups()
        routed = [pair for pair in permutations(groups, 2) if self.path(*pair)[1:]]
        if severed := [e for e in routed if any(cut is obstacle for cut in self.cut_set(*e))]:
            near, far = (
                [name for e in side for name in groups[e]] for side in next(sides(severed))
            )
            return f"{listed(near, 'machines')} cannot reach {listed(far, 'machines')}"
        if not routed:
            return ""
        if protocols := self._routed_into(obstacle):
            if "bird" in protocols:
                return "the flows that hash to it are lost until BGP's hold time ends"
            return "the flows that static routes still send there are lost"
        is_routers = not self.routers.isdisjoint(obstacle.nodes | obstacle.peers)
        if is_routers and not any(self.cut_set(min(obstacle.nodes), e) for e in obstacle.peers):
            return "traffic takes the remaining paths, with less capacity and redundancy"
        return ""

    # The routing tables

    def lookup(self, name: str, ip: int) -> Route | None:
        """Return the route of a machine's main table that is used for an address, or None."""
        state = self.evidence.nodes.get(name)
        routes = (
            (e for e in state["namespaces"][0]["routes"] if e["table"] == "main") if state else ()
        )
        matching = (each for each in routes if ip in Prefix.parse_any(each["dst"]))
        # Of several with one prefix, the first has the lowest metric.
        return max(matching, key=lambda each: Prefix.parse_any(each["dst"]).length, default=None)

    def _routed_into(self, obstacle: Obstacle) -> set[str]:
        """Return the protocols of the routes whose next hop is behind a failed link or machine."""
        found = set()
        for name in self.evidence.nodes.keys() & {*self.routers, *self._groups()}:
            for route in self.evidence.nodes[name]["namespaces"][0]["routes"]:
                if route["via"] and (nic := self.nic(name, route["device"])):
                    far = self.neighbour(nic, parse_address(route["via"]))
                    if far and self.blocking(Crossing(name, far, nic.segment)) is obstacle:
                        found.add(route["protocol"])
        return found

    def _groups(self) -> dict[str, list[str]]:
        """Return the hosts that have the same links and obstacles, by one of them."""
        alike: dict[object, list[str]] = {}
        for host in self.topology.of_kind("node", "machine", "client"):
            if host.name not in self.evidence.silent and host.name not in self.evidence.starting:
                roles = tuple((host.name in e.nodes, host.name in e.peers) for e in self.obstacles)
                key = tuple(each.segment for each in host.interfaces), roles
                alike.setdefault(key, []).append(host.name)
        known = self.evidence.nodes
        # The first host whose state is known represents its group.
        return {min(names, key=lambda name: name not in known): names for names in alike.values()}


def _blocks(obstacle: Obstacle, crossing: Crossing) -> bool:
    is_on_link = obstacle.segment in ("", crossing.segment)
    return is_on_link and obstacle.adjoins(crossing.near, crossing.far)
