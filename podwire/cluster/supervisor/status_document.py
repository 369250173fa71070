"""Builds a supervisor's status document: the topology, and the processes behind it."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, cast

from podwire.cluster.spec.conflicts import spec_warnings
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.supervisor.component_state import ComponentState
    from podwire.cluster.supervisor.lifetime import Lifetime
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.topology import Machine, Topology


def status_document(
    plan: ClusterPlan,
    components: Mapping[str, ComponentState],
    topology: Topology,
    lifetime: Lifetime | None,
    *,
    is_up: bool,
) -> ClusterStatus:
    """The document that ``podwire status -o json`` prints."""

    def process(name: str) -> dict[str, Any]:
        state = components[name]
        return {
            "pid": state.pid,
            "ready": state.ready and not state.fault,
            "restarts": state.restarts,
            "last_exit": state.last_exit,
            "fault": state.fault,
            # The length of its pauses: ``podwire slow``.
            "pause_s": state.pause_s,
        }

    def machine(node: NodePlan) -> dict[str, Any]:
        modeled = topology.by_name[node.spec.name]
        return {
            "name": modeled.name,
            # Its name in Kubernetes, "" if it is not a Kubernetes node.
            "node_name": plan.spec.node_name(node.spec) if modeled.kind == "node" else "",
            "ip": format_ip(modeled.ip),
            **ip6_field(modeled.ip6),
            "zone": modeled.zone,
            "underlay": node.host,
            "vxlan_port": node.vxlan_port,
            "carrier_port": node.carrier_port,
            "kubelet_port": node.kubelet_port,
            "control": str(plan.socket(modeled.name)),
            **(_routed_fields(plan, modeled) if topology.is_routed else {}),
            **({} if modeled.kind in ("client", "router") else plan.network_status(node)),
            **process(modeled.name),
        }

    etcd: dict[str, Any] = {"name": "etcd", "endpoints": list(plan.etcd_endpoints)}
    if "etcd" in components:
        etcd |= {"ip": format_ip(plan.spec.etcd_ip), "underlay": plan.etcd_host}
        etcd |= process("etcd")
    etcd |= plan.spec.etcd_access.shown()
    entries: dict[str, list[dict[str, Any]]] = {"nodes": [], "clients": [], "routers": []}
    for node in plan.all_nodes:
        group = "routers" if node.spec.is_router else "clients" if node.spec.is_client else "nodes"
        entries[group].append(machine(node))
    document = {
        "name": plan.spec.name,
        "up": is_up,
        "directory": str(plan.directory),
        "kubeconfig": str(plan.kubeconfig),
        "network": plan.spec.network.name,
        **range_fields(plan.spec),
        **open_field(plan.spec),
        "not_ready_after_s": plan.spec.timings.not_ready_after_s,
        "supervisor": {"pid": os.getpid(), "control": str(plan.socket("supervisor"))},
        **({} if lifetime is None else lifetime.status()),
        "etcd": etcd,
        "controlplane": {
            "name": "controlplane",
            "ip": format_ip(plan.spec.control_plane_ip),
            **ip6_field(plan.spec.control_plane_ip6),
            "underlay": plan.api_host,
            "server": plan.server,
            "emulated_server": plan.emulated_server,
            **control_plane_fields(plan),
            **process("controlplane"),
            **(_program_fields(components["controlplane"]) if plan.spec.kubernetes else {}),
        },
        **entries,
        **topology_fields(topology),
    }
    if warnings := spec_warnings(plan.spec):
        document["warnings"] = warnings
    return cast("ClusterStatus", document)


def control_plane_fields(plan: ClusterPlan) -> dict[str, str]:
    """Return the fields that name the kind of control plane and its version of Kubernetes."""
    if directory := plan.spec.kubernetes:
        return {"kind": "real", "version": plan.kubernetes_version, "kubernetes": directory}
    # Each era has the same release on its nodes and its built-in control plane.
    version = plan.spec.era.kubelet.version.removeprefix("v").partition("+")[0]
    return {"kind": "built-in", "version": version}


def _program_fields(state: ComponentState) -> dict[str, Any]:
    from podwire.cluster.supervisor.program_health import checked_programs

    return {"programs": checked_programs(state)}


def range_fields(spec: ClusterSpec) -> dict[str, str]:
    """Return the ranges of pods and Services; those of IPv4 are empty in a cluster without it."""
    fields = {"pod_cidr": "", "service_cidr": ""}
    for name, ranges in (
        ("pod_cidr", spec.network.pod_cidrs),
        ("service_cidr", spec.service_cidrs),
    ):
        fields |= {name if each.version == 4 else f"{name}6": str(each) for each in ranges}
    if spec.node_ports != (30000, 32767):
        fields["node_port_range"] = "-".join(map(str, spec.node_ports))
    return (
        fields
        if spec.families == (4,)
        else {"ip_family": spec.ip_family, "primary_family": f"ipv{spec.families[0]}", **fields}
    )


def open_field(spec: ClusterSpec) -> dict[str, bool]:
    """Return the field of a cluster that admits all users of the host."""
    return {"open": True} if spec.is_open else {}


def ip6_field(ip6: int) -> dict[str, str]:
    """Return the field for a machine's IPv6 address, if it has one."""
    return {"ip6": format_ip(ip6)} if ip6 else {}


def _routed_fields(plan: ClusterPlan, machine: Machine) -> dict[str, Any]:
    """Return the fields that a machine has only in a cluster with racks or links."""
    addresses = [str(address) for each in machine.interfaces for address in each.addresses]
    if machine.loopback:
        addresses.append(f"{format_ip(machine.loopback)}/32")
    fields: dict[str, Any] = {"rack": machine.rack, "addresses": addresses}
    if machine.kind == "router":
        bird_ctl = plan.socket(machine.name).with_suffix(".bird.ctl")
        fields |= {"role": machine.role, "as": machine.asn}
        fields["bird_ctl"] = str(bird_ctl) if machine.speaks_bgp else ""
    return fields


def topology_fields(topology: Topology) -> dict[str, Any]:
    """Return the fields of the status document that describe the topology."""
    document = topology.to_json()
    links = [*document["links"], *(_wires(topology) if topology.is_routed else ())]
    return {"links": links, "topology": document}


def _wires(topology: Topology) -> Iterator[dict[str, Any]]:
    """Describe the links of a routed network; ``interfaces`` has one entry for each end."""
    for segment in topology.segments:
        if segment.name != MANAGEMENT and (ports := topology.ports[segment.name]):
            yield {
                "kind": "link",
                "name": segment.name,
                "ends": [port.machine.name for port in ports],
                "interfaces": [port.interface.name for port in ports],
                "cidr": str(segment.prefixes[0]),
                "mtu": ports[0].interface.mtu,
                "delay_s": segment.delay_s,
                "jitter_s": segment.jitter_s,
                "loss": segment.loss,
                "rate": segment.rate,
            }
