"""What a supervisor says of its cluster."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.cluster.spec.plan import ClusterPlan
    from podwire.emulator.cluster.supervisor.lifetime import Lifetime
    from podwire.emulator.cluster.supervisor.role_state import RoleState


def status_document(
    plan: ClusterPlan, roles: Mapping[str, RoleState], lifetime: Lifetime, *, is_up: bool
) -> dict[str, Any]:
    """The document that ``podwire status -o json`` prints."""

    def process(name: str) -> dict[str, Any]:
        state = roles[name]
        return {
            "pid": state.pid,
            "ready": state.ready and not state.fault,
            "restarts": state.restarts,
            "last_exit": state.last_exit,
            "fault": state.fault,
            # How long it stands still at a time: ``podwire slow``.
            "pause_s": state.pause_s,
        }

    etcd: dict[str, Any] = {"name": "etcd", "endpoints": list(plan.etcd_endpoints)}
    if plan.embedded_etcd:
        etcd |= {"ip": format_ip(plan.spec.etcd_ip), "underlay": plan.etcd_host}
        etcd |= process("etcd")
    etcd |= plan.spec.etcd_access.shown()
    return {
        "name": plan.spec.name,
        "up": is_up,
        "directory": str(plan.directory),
        "kubeconfig": str(plan.kubeconfig),
        "network": plan.spec.network.name,
        "pod_cidr": str(plan.spec.network.pod_cidr),
        "service_cidr": str(plan.spec.service_cidr),
        "supervisor": {"pid": os.getpid()},
        **lifetime.status(),
        "etcd": etcd,
        "controlplane": {
            "name": "controlplane",
            "ip": format_ip(plan.spec.control_plane_ip),
            "underlay": plan.api_host,
            "server": plan.server,
            **process("controlplane"),
        },
        "nodes": [
            {
                "name": node.spec.name,
                # Its name in Kubernetes, "" if it is no Kubernetes node.
                "node_name": plan.spec.node_name(node.spec) if node.spec.has_kubelet else "",
                "ip": format_ip(node.spec.ip),
                "underlay": node.host,
                "vxlan_port": node.vxlan_port,
                "carrier_port": node.carrier_port,
                "kubelet_port": node.kubelet_port,
                "control": str(plan.socket(node.spec.name)),
                **plan.network_status(node),
                **process(node.spec.name),
            }
            for node in plan.nodes
        ],
    }
