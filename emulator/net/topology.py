"""The model of a cluster's network: machines, interfaces, segments, links and active faults.

A ``Topology`` is an immutable value whose size is linear in the number of machines: machines on a
segment reach each other without a ``Link``, unless a ``Graph`` lists the links between the nodes.
``cluster/spec/default_topology.py`` derives it from the cluster file, and ``events.py`` describes
its changes.  It contains only emulated addresses; the real sockets belong to the transport.
"""

from __future__ import annotations

import functools
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import (
    IP_MAX,
    Prefix,
    format_ip,
    format_mac,
    ip_version,
    parse_address,
    parse_ip,
    parse_mac,
)
from podwire.emulator.net.faults import Fault, Impairment, from_json, to_json

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.net.graphs.graph import Graph

# A machine's first interface, and Ethernet's default MTU.
NIC: Final = "eth0"
MTU: Final = 1500
# In a routed network, the segment of the gateway and the servers.
MANAGEMENT: Final = "_management"
# The NIC by which each of its machines reaches that segment; it has no address.
MANAGEMENT_NIC: Final = "mgmt0"
_PROPERTIES: Final = ("delay_s", "jitter_s", "loss", "rate")

# "machine" is an entry of ``nodes`` without a kubelet; "server" is etcd or the control plane.
Kind = Literal["node", "machine", "client", "router", "server", "gateway"]
# A router's place in a network of racks.
Role = Literal["", "tor", "spine", "border"]
State = Literal["starting", "running", "stopping", "crashed", "powered-off", "hung"]

# A firewall's command lists the addresses of this many nodes; iptables adds a rule for each.
MAX_LISTED_NODES: Final = 8


def mac_of(ip: int) -> bytes:
    """Return the default MAC address of an interface: 02:42 and its IPv4 address, as in Docker.

    The MAC address must survive restarts, because neighbors cache it.
    """
    return b"\x02\x42" + ip.to_bytes(4, "big")


class Address(NamedTuple):
    """An interface's IP address, as an integer, with its prefix length; ``str()`` formats both."""

    ip: int
    length: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Parse ``address/length``."""
        ip, _, length = text.partition("/")
        return cls(parse_address(ip), int(length))

    def __str__(self) -> str:
        return f"{format_ip(self.ip)}/{self.length}"

    @property
    def subnet(self) -> Prefix:
        """The subnet that contains the address."""
        return Prefix.of(self.ip, self.length)


@dataclass(frozen=True, slots=True)
class Interface:
    """A NIC as it is configured at boot, and the name of the segment that it is attached to.

    ``addresses`` lists IPv4 before IPv6, without link-local addresses.
    """

    name: str
    mac: bytes
    mtu: int
    addresses: tuple[Address, ...]
    segment: str

    def to_json(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "mac": format_mac(self.mac),
            "mtu": self.mtu,
            "addresses": [str(address) for address in self.addresses],
            "segment": self.segment,
        }

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Interface:
        addresses = tuple(map(Address.parse, value["addresses"]))
        return cls(
            value["name"], parse_mac(value["mac"]), value["mtu"], addresses, value["segment"]
        )


@dataclass(frozen=True, slots=True)
class Machine:
    """A node, client, router, server or gateway.

    ``gateways`` are the next hops of its IPv4 default routes, and ``gateway6`` that of IPv6, or 0.
    A server that shares another machine's address has no interface; ``runs_on`` names that machine.
    Addresses are integers, which ``podwire.networks.format_ip`` formats.
    ``podwire.networks.Machine`` is a different class: a node as a pod network's code sees it.

    ``asn`` is the AS number of a router, or of a node's rack.  A router with ``speaks_bgp`` runs
    Podwire's BGP speaker.  ``loopback`` is the address on ``lo`` of a node with two routers.
    """

    name: str
    kind: Kind
    interfaces: tuple[Interface, ...]
    gateways: tuple[int, ...] = ()
    zone: str = ""
    state: State = "running"
    runs_on: str = ""
    rack: str = ""
    role: Role = ""
    asn: int = 0
    speaks_bgp: bool = False
    loopback: int = 0
    gateway6: int = 0

    @property
    def nic(self) -> Interface:
        """The first interface."""
        return self.interfaces[0]

    @property
    def ip(self) -> int:
        """The first address of the first interface."""
        return self.interfaces[0].addresses[0].ip

    @property
    def ip6(self) -> int:
        """The first IPv6 address of the first interface; 0 if it has none."""
        return next((each.ip for each in self.nic.addresses if each.ip > IP_MAX), 0)

    @property
    def addresses(self) -> tuple[int, ...]:
        """The addresses of all interfaces, and ``loopback``."""
        own = (address.ip for interface in self.interfaces for address in interface.addresses)
        return (*own, self.loopback) if self.loopback else (*own,)

    def to_json(self) -> dict[str, Any]:
        routed = {"rack": self.rack, "role": self.role, "as": self.asn, "bgp": self.speaks_bgp}
        routed["loopback"] = self.loopback and format_ip(self.loopback)
        routed["gateway6"] = self.gateway6 and format_ip(self.gateway6)
        return {
            "name": self.name,
            "kind": self.kind,
            "state": self.state,
            "zone": self.zone,
            "interfaces": [interface.to_json() for interface in self.interfaces],
            "gateways": [format_ip(ip) for ip in self.gateways],
            "runs_on": self.runs_on,
            **{name: value for name, value in routed.items() if value},
        }

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Machine:
        return cls(
            value["name"],
            value["kind"],
            tuple(map(Interface.from_json, value["interfaces"])),
            tuple(map(parse_ip, value["gateways"])),
            value["zone"],
            value["state"],
            value["runs_on"],
            value.get("rack", ""),
            value.get("role", ""),
            value.get("as", 0),
            value.get("bgp", False),
            parse_ip(value["loopback"]) if "loopback" in value else 0,
            parse_address(value["gateway6"]) if "gateway6" in value else 0,
        )


@dataclass(frozen=True, slots=True)
class Segment:
    """An Ethernet broadcast domain, and the ranges that its addresses are taken from.

    The other fields apply to each direction, as in ``Impairment``.  They are not faults.
    """

    name: str
    prefixes: tuple[Prefix, ...]
    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0
    rate: int = 0

    def to_json(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "prefixes": [str(prefix) for prefix in self.prefixes],
            **{name: value for name in _PROPERTIES if (value := getattr(self, name))},
        }

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Segment:
        properties = {name: value[name] for name in _PROPERTIES if name in value}
        return cls(value["name"], tuple(map(Prefix.parse_any, value["prefixes"])), **properties)


class Port(NamedTuple):
    """An interface, with its machine."""

    machine: Machine
    interface: Interface

    @property
    def ip(self) -> int:
        """The interface's first address."""
        return self.interface.addresses[0].ip


@dataclass(frozen=True, slots=True)
class Link:
    """Configured properties of the paths between machines at any two different ``ends``.

    The ends are names of zones.  ``delay_s`` applies in each direction.  A link's properties are
    not faults: ``podwire heal`` leaves them, and impairments add to them.
    """

    ends: tuple[str, ...]
    delay_s: float = 0.0
    kind: Literal["zones"] = "zones"

    def to_json(self) -> dict[str, Any]:
        return {"kind": self.kind, "ends": list(self.ends), "delay_s": self.delay_s}

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Link:
        return cls(tuple(value["ends"]), value["delay_s"], value["kind"])


@dataclass(frozen=True, slots=True)
class ActiveFault:
    """A fault, and the pods that it currently affects as pairs of name and address.

    ``fault`` is a ``LinkFault``, a ``ProcessFault`` or an ``Incident``; ``str()`` describes it.
    ``unmatched`` names its targets that currently have no running pod.
    """

    fault: Fault
    pods: tuple[tuple[str, str], ...] = ()
    unmatched: tuple[str, ...] = ()

    def __str__(self) -> str:
        note = f"; no running pod matches {', '.join(self.unmatched)}" if self.unmatched else ""
        return f"{self.fault}{note}"

    def to_json(self) -> dict[str, Any]:
        unmatched = {"unmatched": [*self.unmatched]} if self.unmatched else {}
        return {"description": str(self), **to_json(self.fault, self.pods), **unmatched}

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> ActiveFault:
        pods = tuple((name, ip) for name, ip in value["pods"])
        return cls(from_json([value])[0], pods, tuple(value.get("unmatched", ())))


@dataclass(frozen=True)
class Topology:
    """A cluster's network at one moment.

    ``floating`` are the addresses that move between machines and are on no interface, such as those
    of LoadBalancers: sorted pairs of an address and the machine that announces it.

    The cluster file's ``topology`` can restrict the links between nodes; read them with
    ``neighbors`` and ``has_link``.
    """

    machines: tuple[Machine, ...] = ()
    segments: tuple[Segment, ...] = ()
    links: tuple[Link, ...] = ()
    faults: tuple[ActiveFault, ...] = ()
    floating: tuple[tuple[int, str], ...] = ()
    graph: Graph | None = None

    @functools.cached_property
    def by_name(self) -> Mapping[str, Machine]:
        """The machines, by name."""
        return {machine.name: machine for machine in self.machines}

    @functools.cached_property
    def by_address(self) -> Mapping[int, Machine]:
        """The machines, by each address of their interfaces."""
        return {ip: machine for machine in self.machines for ip in machine.addresses}

    @functools.cached_property
    def ports(self) -> Mapping[str, Sequence[Port]]:
        """The interfaces on each segment, by its name."""
        found: dict[str, list[Port]] = {segment.name: [] for segment in self.segments}
        for machine in self.machines:
            for interface in machine.interfaces:
                found[interface.segment].append(Port(machine, interface))
        return found

    @property
    def is_routed(self) -> bool:
        """Whether the cluster has racks or links, instead of one segment with a gateway."""
        return len(self.segments) > 1

    def of_kind(self, *kinds: Kind) -> tuple[Machine, ...]:
        """Return the machines of these kinds, in order."""
        return tuple(machine for machine in self.machines if machine.kind in kinds)

    def has_link(self, source: str, target: str) -> bool:
        """Return whether the topology links one node to the other; faults do not count."""
        return self.graph is None or not self.graph.lacks_link(source, target)

    def has_two_way_link(self, one: str, other: str) -> bool:
        """Return whether ``has_link`` is true in both directions, as a connection requires."""
        return self.has_link(one, other) and self.has_link(other, one)

    def neighbors(self, name: str) -> tuple[Machine, ...]:
        """Return the nodes with a link to or from this one; by default, all others."""
        others = (each for each in self.of_kind("node", "machine") if each.name != name)
        return tuple(
            each
            for each in others
            if self.has_link(name, each.name) or self.has_link(each.name, name)
        )

    def zone_of(self, name: str) -> str:
        """Return a machine's zone; "" if it has none or is unknown."""
        machine = self.by_name.get(name)
        if machine is None:
            return ""
        return self.zone_of(machine.runs_on) if machine.runs_on else machine.zone

    def delay_s(self, source: str, target: str) -> float:
        """Return the configured one-way delay between two machines, without faults.

        Raises ``UsageError`` for an unknown machine.
        """
        for name in (source, target):
            if name not in self.by_name:
                raise UsageError(f"unknown machine {name!r}; Topology.by_name lists the machines")
        if self.is_routed:
            return self._path_delay_s(source, target)
        return sum((each.delay_s for each in self.impairments(source, target)), 0.0)

    def _path_delay_s(self, source: str, target: str) -> float:
        """Return the least delay among the paths with the fewest links; 0 if there is none."""
        source, target = (self.by_name[name].runs_on or name for name in (source, target))
        delays = {segment.name: segment.delay_s for segment in self.segments}
        reached, edge = {source}, {source: 0.0}
        while edge and target not in edge:
            found: dict[str, float] = {}
            for name, so_far in edge.items():
                forwards = name == source or self.by_name[name].kind == "router"
                for interface in self.by_name[name].interfaces if forwards else ():
                    total = so_far + delays[interface.segment]
                    for other, _ in self.ports[interface.segment]:
                        if other.name not in reached:
                            found[other.name] = min(total, found.get(other.name, total))
            reached.update(found)
            edge = found
        return edge.get(target, 0.0)

    def _delay_s(self, source: str, target: str) -> float:
        if not self.links:
            return 0.0
        one, other = self.zone_of(source), self.zone_of(target)
        crossed = (link for link in self.links if one in link.ends and other in link.ends)
        return sum(link.delay_s for link in crossed) if one != other else 0.0

    def latency(self, source: str, target: str) -> tuple[Impairment, ...]:
        """Return the latency between the zones of two machines, as an impairment."""
        delay_s = self._delay_s(source, target)
        reason = f"the latency between zones is {delay_s * 1000:g} ms (zones.delay)"
        return (Impairment(delay_s=delay_s, reason=reason),) if delay_s else ()

    def impairments(self, source: str, target: str) -> tuple[Impairment, ...]:
        """Return what links and zones do to packets; the impairments of faults add to it."""
        of_graph = () if self.graph is None else self.graph.impairments_between(source, target)
        return of_graph + self.latency(source, target)

    def to_json(self) -> dict[str, Any]:
        """Return the form that ``podwire status -o json`` prints, with addresses as text."""
        return {
            "machines": [machine.to_json() for machine in self.machines],
            "segments": [segment.to_json() for segment in self.segments],
            "links": [link.to_json() for link in self.links],
            "faults": [fault.to_json() for fault in self.faults],
            "floating": {format_ip(ip): owner for ip, owner in self.floating},
            **({} if self.graph is None else {"graph": self.graph.to_json()}),
        }

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Topology:
        """Parse the result of ``to_json``."""
        graph = None
        if "graph" in value:
            from podwire.emulator.net.graphs.graph import Graph

            graph = Graph.from_json(value["graph"])
        return cls(
            tuple(map(Machine.from_json, value["machines"])),
            tuple(map(Segment.from_json, value["segments"])),
            tuple(map(Link.from_json, value["links"])),
            tuple(map(ActiveFault.from_json, value["faults"])),
            tuple((parse_address(ip), owner) for ip, owner in value["floating"].items()),
            graph,
        )


def node_sources(topology: Topology, version: int) -> list[str]:
    """Return what a rule needs to admit all nodes: their addresses, or the subnets of many."""
    nodes = topology.of_kind("node")
    if len(nodes) <= MAX_LISTED_NODES:
        ips = (ip for node in nodes for ip in node.addresses)
        return [format_ip(ip) for ip in ips if ip_version(ip) == version]
    own = (each for node in nodes for nic in node.interfaces for each in nic.addresses)
    subnets = dict.fromkeys(each.subnet for each in own if each.subnet.version == version)
    others = (ip for node in nodes for ip in node.addresses if ip_version(ip) == version)
    outside = [ip for ip in others if not any(ip in subnet for subnet in subnets)]
    return [*map(str, subnets), *map(format_ip, outside)]
