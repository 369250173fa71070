"""Builds obstacles and routed networks by hand, and reduces obstacles to comparable values."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.model.finding import Depth, about_machine
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.emulator.net.topology import MANAGEMENT, Machine, Segment, Topology
from tests.support.diagnosis.evidence import cluster, device, interface, node

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from tests.support.diagnosis.evidence import Fields


def names(count: int, start: int = 0) -> list[str]:
    return [f"node-{number}" for number in range(start, start + count)]


def obstacle(
    nodes: str,
    peers: str = "",
    *,
    depth: Depth = Depth.LINK,
    breaks: Breaks = Breaks.EVERYTHING,
    kind: Any = "link-cut",
    problem: str = "It fails",
    **fields: Any,
) -> Obstacle:
    """Return an obstacle; spaces separate the names in ``nodes`` and ``peers``."""
    finding = about_machine(kind, depth, nodes.split()[0], problem, "Repair it.")
    return Obstacle(finding, breaks, frozenset(nodes.split()), frozenset(peers.split()), **fields)


def facts(obstacle: Obstacle) -> Fields:
    """Return the fields of an obstacle and its finding; empty and false ones are omitted."""
    finding = obstacle.finding
    optional = {
        "node": finding.node,
        "peer": finding.peer,
        "effects": [*finding.effects],
        "is_note": finding.is_note,
        "peers": {*obstacle.peers},
        "daemon": obstacle.daemon,
        "pods": {*obstacle.pods},
        "segment": obstacle.segment,
        "filters_transit": obstacle.filters_transit,
        "is_bypassed": obstacle.is_bypassed,
    }
    return {
        "kind": finding.kind,
        "depth": finding.depth,
        "cause": finding.cause,
        "remedy": finding.remedy,
        "breaks": obstacle.breaks,
        "nodes": {*obstacle.nodes},
        **{name: value for name, value in optional.items() if value},
    }


def causes_of(obstacles: Iterable[Obstacle]) -> list[str]:
    return [obstacle.finding.cause for obstacle in obstacles]


def member_list(name: str, **fields: Any) -> Fields:
    """Return the ``MemberList`` of a node that knows all others; its address is ``NAME:7946``."""
    defaults = {"is_active": True, "left": [], "unknown": [], "relays": False, "lost_subnets": []}
    return {"daemon": "gossip", "address": f"{name}:7946", **defaults, **fields}


def routed_topology(links: Sequence[str], **machine_fields: Fields) -> Topology:
    """Return a network with a segment for each entry of ``links``, such as "node-0 tor-0".

    Segment ``sN`` is 10.N.0.0/24, in which the machines have .1, .2 and so on.  A machine calls its
    interfaces eth0, eth1 and so on.  All machines but ``node-*`` and ``client`` are routers.
    """
    interfaces: dict[str, list[Any]] = {}
    for number, link in enumerate(links):
        for host, name in enumerate(link.split(), start=1):
            own = interfaces.setdefault(name, [])
            own.append(interface(f"10.{number}.0.{host}/24", f"eth{len(own)}", f"s{number}"))
    management = interface("172.18.0.2/24", segment=MANAGEMENT)
    machines = [Machine("controlplane", "server", (management,))]
    for name, own in interfaces.items():
        kind: Any = name.partition("-")[0] if name.startswith(("node-", "client")) else "router"
        defaults = {"interfaces": tuple(own), "speaks_bgp": kind == "router"}
        machines.append(Machine(name, kind, **defaults | machine_fields.get(name, {})))
    segments = [Segment(f"s{number}", ()) for number in range(len(links))]
    return Topology(tuple(machines), (Segment(MANAGEMENT, ()), *segments))


def routed_cluster(
    network: Topology, states: dict[str, Fields] | None = None, **fields: Any
) -> Evidence:
    """Return a healthy cluster on a ``routed_topology``.

    ``states`` has, by machine, the arguments of ``node``, and under the name of an interface the
    fields of its device.
    """
    nodes = []
    for machine in network.machines:
        if machine.kind == "server" or machine.name in fields.get("silent", ()):
            continue
        state = {**(states or {}).get(machine.name, {})}
        devices = []
        for nic in machine.interfaces:
            devices.append(device(nic.name, *map(str, nic.addresses)) | state.pop(nic.name, {}))
        root = {"devices": devices, "routes": [], "assigned": []} | state.pop("root", {})
        nodes.append(node(machine.name, root=root, **state))
    return cluster(*nodes, topology=network, **fields)
