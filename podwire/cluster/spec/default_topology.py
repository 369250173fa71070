"""Derives a cluster's topology from its cluster file.

Without ``fabric``, it is one segment with a gateway.  With it, that segment is the management
network, which has only the gateway and the servers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.topology import (
    MANAGEMENT,
    MTU,
    NIC,
    Address,
    Interface,
    Link,
    Machine,
    Segment,
    Topology,
    mac_of,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.node_spec import NodeSpec
    from podwire.emulator.net.topology import Kind

SEGMENT: Final = "nodes"
GATEWAY: Final = "gateway"


def default_topology(spec: ClusterSpec, members: Sequence[NodeSpec] = ()) -> Topology:
    """Return the topology of a cluster in which every machine is running.

    ``members`` replaces the nodes and clients of ``spec``.
    """
    members = members or spec.machines
    machines = [_machine(node) for node in members]
    names = {ip: each.name for each in machines for ip in each.addresses}
    segment = SEGMENT if spec.fabric is None else MANAGEMENT
    # The boundary stack serves the gateway's and the servers' addresses from one NIC.
    mac = mac_of(spec.gateway)
    gateways = {spec.gateway: spec.node_network.length}
    for node in members if spec.fabric is None else ():
        gateways.setdefault(node.gateway, node.network.length)
    if spec.node_network6 is not None:
        gateways[spec.gateway6] = spec.node_network6.length
        for node in members if spec.fabric is None else ():
            gateways.setdefault(node.gateway6, (node.network6 or spec.node_network6).length)
    nic = Interface(NIC, mac, MTU, tuple(map(Address._make, gateways.items())), segment)
    # A node may be called "gateway", but its name cannot contain an underscore.
    others = [Machine(f"_{GATEWAY}" if GATEWAY in names.values() else GATEWAY, "gateway", (nic,))]
    for name, ip in (("controlplane", spec.control_plane_ip), ("etcd", spec.etcd_ip)):
        if ip in names:
            others.append(Machine(name, "server", (), runs_on=names[ip]))
        else:
            length = spec.node_network.length if ip in spec.node_network else 32
            addresses, gateway6 = [Address(ip, length)], 0
            if name == "controlplane" and spec.node_network6 is not None:
                addresses.append(Address(spec.control_plane_ip6, spec.node_network6.length))
                gateway6 = spec.gateway6
            nic = Interface(NIC, mac, MTU, tuple(addresses), segment)
            others.append(Machine(name, "server", (nic,), (spec.gateway,), gateway6=gateway6))
    shared = Segment(segment, tuple(filter(None, (spec.node_network, spec.node_network6))))
    if spec.fabric is not None:
        return Topology((*others, *machines), (shared, *spec.fabric.segments))
    links = (Link(*spec.zones),) if spec.zones.delay_s else ()
    return Topology((*others, *machines), (shared,), links, graph=spec.graph)


def _machine(node: NodeSpec) -> Machine:
    kind: Kind = "node" if node.has_kubelet else "client" if node.is_client else "machine"
    addresses = filter(None, (Address(node.ip, node.network.length), node.address6))
    nic = Interface(NIC, mac_of(node.ip), MTU, tuple(addresses), SEGMENT)
    return Machine(
        node.name,
        "router" if node.is_router else kind,
        node.interfaces or (nic,),
        () if node.is_router else (node.gateway, *node.other_gateways),
        node.zone,
        rack=node.rack,
        role=node.role,
        asn=node.asn,
        speaks_bgp=node.speaks_bgp,
        loopback=node.loopback,
        gateway6=node.gateway6,
    )
