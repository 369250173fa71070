"""Derives a cluster's topology from its cluster file: one segment with a gateway."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.topology import (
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

    from podwire.emulator.cluster.spec.cluster_file import ClusterSpec, NodeSpec
    from podwire.emulator.net.topology import Kind

SEGMENT: Final = "nodes"
GATEWAY: Final = "gateway"


def default_topology(spec: ClusterSpec, members: Sequence[NodeSpec] = ()) -> Topology:
    """Return the topology of a cluster in which every machine is running.

    ``members`` replaces the nodes and clients of ``spec``.
    """
    members = members or spec.machines
    machines = [_machine(node) for node in members]
    names = {machine.ip: machine.name for machine in machines}
    # The gateway stack serves the gateway's and the servers' addresses from one NIC.
    mac = mac_of(spec.gateway)
    gateways = {spec.gateway: spec.node_network.length}
    for node in members:
        gateways.setdefault(node.gateway, node.network.length)
    nic = Interface(NIC, mac, MTU, tuple(map(Address._make, gateways.items())), SEGMENT)
    # A node may be called "gateway", but its name cannot contain an underscore.
    others = [Machine(f"_{GATEWAY}" if GATEWAY in names.values() else GATEWAY, "gateway", (nic,))]
    for name, ip in (("controlplane", spec.control_plane_ip), ("etcd", spec.etcd_ip)):
        if ip in names:
            others.append(Machine(name, "server", (), runs_on=names[ip]))
        else:
            length = spec.node_network.length if ip in spec.node_network else 32
            nic = Interface(NIC, mac, MTU, (Address(ip, length),), SEGMENT)
            others.append(Machine(name, "server", (nic,), (spec.gateway,)))
    links = (Link(*spec.zones),) if spec.zones.delay_s else ()
    return Topology((*others, *machines), (Segment(SEGMENT, (spec.node_network,)),), links)


def _machine(node: NodeSpec) -> Machine:
    kind: Kind = "node" if node.has_kubelet else "client" if node.is_client else "machine"
    nic = Interface(NIC, mac_of(node.ip), MTU, (Address(node.ip, node.network.length),), SEGMENT)
    return Machine(node.name, kind, (nic,), (node.gateway,), node.zone)
