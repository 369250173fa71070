"""Finds the paths between machines through routers, and the obstacles on them."""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.diagnosis.core.obstacle import Breaks
from podwire.emulator.net.addr import Prefix, parse_address
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.obstacle import Obstacle
    from podwire.emulator.host.control.node_state import Route
    from podwire.emulator.net.topology import Interface, Machine, Port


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
        self._tables: dict[str, dict[int, dict[int, list[Route]]]] = {}
        self._cuts: dict[tuple[str, str, bool], list[Obstacle]] = {}
        self._routers_on = {
            name: [port for port in ports if port.machine.name in self.routers]
            for name, ports in self.topology.ports.items()
        }

    def add(self, obstacles: Sequence[Obstacle]) -> None:
        """Take these obstacles into account."""
        self.obstacles += (e for e in obstacles if e.breaks & (Breaks.PODS | Breaks.ROUTES))
        self._cuts.clear()

    # The topology

    def nics(self, name: str) -> list[Interface]:
        """Return a machine's interfaces, without that of the management network."""
        machine = self.topology.by_name.get(name)
        found = machine.interfaces if machine else ()
        return [each for each in found if each.segment != MANAGEMENT]

    def nic(self, name: str, device: str) -> Interface | None:
        """Return one of ``nics``, or None."""
        return next((each for each in self.nics(name) if each.name == device), None)

    def others_on(self, name: str, nic: Interface) -> list[Port]:
        """Return the other ends of a machine's link."""
        return [each for each in self.topology.ports[nic.segment] if each.machine.name != name]

    def shared_nic(self, name: str, other: str) -> Interface | None:
        """Return a machine's interface on a link with another machine, or None."""
        segments = {each.segment for each in self.nics(other)}
        return next((each for each in self.nics(name) if each.segment in segments), None)

    def neighbour(self, nic: Interface, ip: int) -> str:
        """Return the machine that answers ARP for an address on an interface's link, or ""."""
        owner = self.topology.by_address.get(ip)
        name = owner.name if owner else dict(self.topology.floating).get(ip, "")
        return name if any(each.segment == nic.segment for each in self.nics(name)) else ""

    @cached_property
    def hosts(self) -> list[Machine]:
        """The nodes, clients and other machines that do not forward."""
        return [*self.topology.of_kind("node", "machine", "client")]

    def path(self, start: str, goal: str) -> list[Crossing]:
        """Return a shortest path through routers, whatever has failed; empty if there is none."""
        return self._search(start, goal, (), needs_sessions=False)

    def _search(
        self, start: str, goal: str, obstacles: Sequence[Obstacle], *, needs_sessions: bool
    ) -> list[Crossing]:
        paths: dict[str, list[Crossing]] = {start: []}
        queue = [start]
        last = {each.segment for each in self.nics(goal)}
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
            for port in self._routers_on[nic.segment]:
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

    # The routing tables

    def lookup(self, name: str, ip: int) -> list[Route]:
        """Return a machine's best route to an address, once for each next hop."""
        if name not in self._tables and name in self.evidence.nodes:
            self._tables[name] = _main_table(self.evidence.nodes[name]["namespaces"][0]["routes"])
        for length, routes in self._tables.get(name, {}).items():
            if found := routes.get(Prefix.of(ip, length).network):
                return found
        return []

    def routed_into(self, obstacle: Obstacle) -> set[str]:
        """Return the protocols of the routes whose next hop is behind a failed link or machine."""
        found = set()
        for name in self.evidence.nodes.keys() & {*self.routers, *self.groups()}:
            for route in self.evidence.nodes[name]["namespaces"][0]["routes"]:
                if route["via"] and (nic := self.nic(name, route["device"])):
                    far = self.neighbour(nic, parse_address(route["via"]))
                    if far and self.blocking(Crossing(name, far, nic.segment)) is obstacle:
                        found.add(route["protocol"])
        return found

    def groups(self) -> dict[str, list[str]]:
        """Return the hosts that have the same links and obstacles, by one of them."""
        alike: dict[object, list[str]] = {}
        for host in self.hosts:
            if host.name not in self.evidence.silent and host.name not in self.evidence.starting:
                roles = tuple((host.name in e.nodes, host.name in e.peers) for e in self.obstacles)
                key = tuple(each.segment for each in host.interfaces), roles
                alike.setdefault(key, []).append(host.name)
        known = self.evidence.nodes
        # The first host whose state is known represents its group.
        return {min(names, key=lambda name: name not in known): names for names in alike.values()}


def _main_table(routes: Sequence[Route]) -> dict[int, dict[int, list[Route]]]:
    """Return the best routes of the main table by prefix length, longest first, and network."""
    table: dict[int, dict[int, list[Route]]] = {}
    for route in routes:
        if route["table"] == "main":
            prefix = Prefix.parse_any(route["dst"])
            hops = table.setdefault(prefix.length, {}).setdefault(prefix.network, [])
            # A route of another protocol has a higher metric.
            if not hops or hops[0]["protocol"] == route["protocol"]:
                hops.append(route)
    return dict(sorted(table.items(), reverse=True))


def address_of(machine: Machine) -> int:
    """Return the address by which other machines know a machine."""
    return machine.loopback or machine.ip


def _blocks(obstacle: Obstacle, crossing: Crossing) -> bool:
    is_on_link = obstacle.segment in ("", crossing.segment)
    return is_on_link and obstacle.adjoins(crossing.near, crossing.far)
