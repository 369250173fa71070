"""Builds a supervisor's status document: the topology, and the processes behind it."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, cast

from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.emulator.cluster.supervisor.component_state import ComponentState
    from podwire.emulator.cluster.supervisor.lifetime import Lifetime
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.topology import Topology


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
            "zone": modeled.zone,
            "underlay": node.host,
            "vxlan_port": node.vxlan_port,
            "carrier_port": node.carrier_port,
            "kubelet_port": node.kubelet_port,
            "control": str(plan.socket(modeled.name)),
            **({} if modeled.kind == "client" else plan.network_status(node)),
            **process(modeled.name),
        }

    etcd: dict[str, Any] = {"name": "etcd", "endpoints": list(plan.etcd_endpoints)}
    if "etcd" in components:
        etcd |= {"ip": format_ip(plan.spec.etcd_ip), "underlay": plan.etcd_host}
        etcd |= process("etcd")
    etcd |= plan.spec.etcd_access.shown()
    document = {
        "name": plan.spec.name,
        "up": is_up,
        "directory": str(plan.directory),
        "kubeconfig": str(plan.kubeconfig),
        "network": plan.spec.network.name,
        "pod_cidr": str(plan.spec.network.pod_cidr),
        "service_cidr": str(plan.spec.service_cidr),
        "not_ready_after_s": plan.spec.timings.not_ready_after_s,
        "supervisor": {"pid": os.getpid()},
        **({} if lifetime is None else lifetime.status()),
        "etcd": etcd,
        "controlplane": {
            "name": "controlplane",
            "ip": format_ip(plan.spec.control_plane_ip),
            "underlay": plan.api_host,
            "server": plan.server,
            **process("controlplane"),
        },
        "nodes": [machine(node) for node in plan.all_nodes if not node.spec.is_client],
        "clients": [machine(node) for node in plan.all_nodes if node.spec.is_client],
        **topology_fields(topology),
    }
    return cast("ClusterStatus", document)


def topology_fields(topology: Topology) -> dict[str, Any]:
    """Return the fields of the status document that describe the topology."""
    document = topology.to_json()
    return {"links": document["links"], "topology": document}
