"""Follows routing tables from machine to machine, and finds the obstacles on the way."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Literal, NamedTuple

from podwire.emulator.diagnosis.core.obstacle import Breaks
from podwire.emulator.host.control.wants import FORWARDING_OF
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


class DeadEnd(NamedTuple):
    """Where a walk ends although the links work; ``path`` has the machines up to there."""

    kind: Literal[
        "no-route", "discard", "no-gateway", "no-answer", "loop", "not-forwarding", "rp-filter"
    ]
    path: tuple[str, ...]
    # The device on which the packet arrived.
    device: str = ""
    route: Route | None = None


@dataclass(slots=True)
class Walk:
    """All paths that flows from one machine to one address can take."""

    crossings: list[Crossing] = field(default_factory=list)
    dead_ends: list[DeadEnd] = field(default_factory=list)
    # The obstacles that some flows run into, each with the route that leads them there.
    hits: list[tuple[Obstacle, Route]] = field(default_factory=list)


class Fabric:
    """The routers, links and routing tables of the evidence, and the obstacles among them."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence, self.topology = evidence, evidence.topology
        self.routers = frozenset(each.name for each in self.topology.of_kind("router"))
        self.obstacles: list[Obstacle] = []
        self._tables: dict[str, dict[int, dict[int, list[Route]]]] = {}
        self._walks: dict[tuple[str, int], Walk] = {}
        self._cuts: dict[tuple[str, str, bool], list[Obstacle]] = {}
        self._routers_on = {
            name: [port for port in ports if port.machine.name in self.routers]
            for name, ports in self.topology.ports.items()
        }

    def add(self, obstacles: Sequence[Obstacle]) -> None:
        """Take these obstacles into account."""
        self.obstacles += (e for e in obstacles if e.breaks & (Breaks.PODS | Breaks.ROUTES))
        self._walks.clear()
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

    def walk(self, source: str, ip: int) -> Walk:
        """Follow every next hop from a machine to an address."""
        if (source, ip) not in self._walks:
            walk = self._walks[source, ip] = Walk()
            self._visit(walk, (source,), "", ip, set())
        return self._walks[source, ip]

    def _visit(
        self, walk: Walk, path: tuple[str, ...], device: str, ip: int, seen: set[str]
    ) -> None:
        name = path[-1]
        if name not in self.evidence.nodes or name in self.evidence.starting:
            return
        is_own = ip in self.topology.by_name[name].addresses
        if device and (refusal := self._refusal(path, device, is_own)):
            walk.dead_ends.append(refusal)
            return
        if is_own or name in seen:
            return
        seen.add(name)
        routes = self.lookup(name, ip)
        if device and (not routes or routes[0]["type"] != "unicast"):
            route = routes[0] if routes else None
            walk.dead_ends.append(DeadEnd("discard" if route else "no-route", path, device, route))
        for route in routes:
            if (nic := self.nic(name, route["device"])) is None:
                continue
            far = self.neighbour(nic, parse_address(route["via"]) if route["via"] else ip)
            if not far:
                if device and route["via"] and route["via"] not in self.evidence.owners:
                    walk.dead_ends.append(DeadEnd("no-gateway", path, device, route))
                elif device and not route["via"]:
                    walk.dead_ends.append(DeadEnd("no-answer", path, device, route))
                continue
            crossing = Crossing(name, far, nic.segment)
            walk.crossings.append(crossing)
            if obstacle := self.blocking(crossing):
                walk.hits.append((obstacle, route))
            elif far in path and far in self.routers:
                walk.dead_ends.append(DeadEnd("loop", (*path, far), device, route))
            elif far in self.routers:
                entry = next(each for each in self.nics(far) if each.segment == nic.segment)
                self._visit(walk, (*path, far), entry.name, ip, seen)

    def _refusal(self, path: tuple[str, ...], device: str, is_own: bool) -> DeadEnd | None:
        """Apply a router's sysctls to a packet that arrives on a device."""
        name, source = path[-1], self.topology.by_name[path[0]]
        sysctls = self.evidence.nodes[name]["namespaces"][0]["sysctls"]
        if self.evidence.version == 6:
            # It has no rp_filter, and only one setting that enables forwarding.
            is_lost = not is_own and not sysctls.get(FORWARDING_OF[6][0])
            return DeadEnd("not-forwarding", path, device) if is_lost else None
        mode = max(sysctls.get(f"net.ipv4.conf.{each}.rp_filter", 0) for each in ("all", device))
        back = self.lookup(name, address_of(source)) if mode == 1 else []
        if back and all(each["device"] != device for each in back):
            return DeadEnd("rp-filter", path, device)
        forwards = sysctls.get("net.ipv4.ip_forward", 0)
        if not is_own and not sysctls.get(f"net.ipv4.conf.{device}.forwarding", forwards):
            return DeadEnd("not-forwarding", path, device)
        return None

    # Samples

    def groups(self) -> dict[str, list[str]]:
        """Return the hosts that have the same links, routes and obstacles, by one of them."""
        named = {name for each in self.obstacles for name in each.nodes | each.peers}
        alike: dict[object, list[str]] = {}
        for host in self.hosts:
            if host.name in self.evidence.silent or host.name in self.evidence.starting:
                continue
            # Hosts that no obstacle names have the same roles in all of them.
            obstacles = self.obstacles if host.name in named else ()
            roles = tuple((host.name in e.nodes, host.name in e.peers) for e in obstacles)
            key = tuple(each.segment for each in host.interfaces), roles
            static = tuple(address_of(host) in each for each in self._static_prefixes)
            alike.setdefault((key, static), []).append(host.name)
        known = self.evidence.nodes
        # The first host whose state is known represents its group.
        return {min(names, key=lambda name: name not in known): names for names in alike.values()}

    @cached_property
    def _static_prefixes(self) -> list[Prefix]:
        states = (self.evidence.nodes[name] for name in self.routers & self.evidence.nodes.keys())
        routes = (route for state in states for route in state["namespaces"][0]["routes"])
        static = {each["dst"] for each in routes if each["protocol"] not in ("bird", "kernel")}
        return [Prefix.parse_any(each) for each in sorted(static)]

    def address_pairs(self) -> Iterator[tuple[str, Machine, int]]:
        """Yield a sample of the sources, destinations and addresses that routers should connect."""
        samples = [self.topology.by_name[name] for name in self.groups()]
        for source in samples:
            for target in samples:
                gateways = (self.topology.by_address.get(ip) for ip in source.gateways)
                first = next((each.name for each in gateways if each), "")
                if target is not source and first in self.routers and self._leads_to(first, target):
                    yield source.name, target, address_of(target)

    def _leads_to(self, router: str, target: Machine) -> bool:
        """Whether links connect a router with the link of a host's first interface."""
        gateways = self._routers_on[target.nic.segment]
        return any(port.machine.name in self._component(router) for port in gateways)

    def _component(self, router: str) -> frozenset[str]:
        return next(each for each in self._components if router in each)

    @cached_property
    def _components(self) -> list[frozenset[str]]:
        found = [frozenset([name]) for name in self.routers]
        for ports in self._routers_on.values():
            names = {port.machine.name for port in ports}
            joined = frozenset(name for each in found if each & names for name in each)
            found = [each for each in found if not each & names] + [joined]
        return found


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
