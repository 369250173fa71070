"""The settings of a node's kubelet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.kubelet.config import KubeletConfig
from podwire.agents.message_parsers import cluster_parsers
from podwire.agents.node_base.core.annotations import CLUSTER_CIDR, network_annotations
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping

    from podwire.agents.node.faults import NodeFaults
    from podwire.agents.node.route_notices import RouteNotices
    from podwire.agents.node_base.links import Links
    from podwire.agents.pod_network import NodeNetwork
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.linux.host_namespaces import HostNamespaces


def node_annotations(pods: NodeNetwork, links: Links, routes: RouteNotices) -> dict[str, str]:
    """Return the annotations in which a Node reports the state of its network."""
    subnets, address_of = pods.pod_subnets(), links.address_of
    return network_annotations(
        routes.announced() if subnets is None else subnets,
        links.faults(),
        {address_of(name): address_of(helper) for name, helper in pods.detours().items()},
    )


def kubelet_config(
    config: NodeConfig,
    pods: NodeNetwork,
    until_reachable: Callable[[], Awaitable[None]],
    annotations: Callable[[], Mapping[str, str]],
    on_host_ports: Callable[[Iterable[tuple[str, int]]], None],
    host_namespaces: Callable[[], HostNamespaces],
    faults: NodeFaults,
) -> KubeletConfig:
    """Derive the kubelet's settings from the node's; ``KubeletConfig`` describes the functions."""

    cluster_cidr = ",".join(map(str, config.pod_network.pod_cidrs))

    def all_annotations() -> Mapping[str, str]:
        of_network = pods.annotations() if config.era.network_annotates_nodes else {}
        return {**of_network, **annotations(), CLUSTER_CIDR: cluster_cidr}

    return KubeletConfig(
        node_name=config.kubernetes_name,
        host_name=config.name,
        node_ip=format_ip(config.ips[0]),
        secondary_ip="".join(map(format_ip, config.ips[1:])),
        underlay_host=config.host,
        kubeconfig=config.kubeconfig,
        state_dir=config.root,
        listen_host=config.host,
        listen_port=config.kubelet_port,
        reports_host_port=config.reports_host_port,
        shares_port=bool(config.cluster_range),
        tls_cert=str(config.kubelet_cert),
        tls_key=str(config.kubelet_key),
        client_ca=config.kubelet_client_ca,
        token=config.kubelet_token,
        behavior=config.era.kubelet,
        tools=config.era.tools,
        message_parsers=lambda: cluster_parsers(config.pod_network),
        cluster_dns="" if config.cluster_dns is None else format_ip(config.cluster_dns),
        cluster_domain=config.cluster_domain,
        max_pods=config.max_pods,
        labels=config.labels,
        taints=config.taints,
        unschedulable=not config.is_schedulable,
        heartbeat_s=config.heartbeat_s,
        images=config.images,
        network_up=pods.network_up,
        expects_network=config.installs_network,
        until_reachable=until_reachable,
        annotations=all_annotations,
        on_host_ports=on_host_ports,
        on_pods_changed=faults.pods_changed,
        before_containers=faults.until_announced,
        registrar=config.others.get("kubeadm") if config.kubeconfig.is_upstream else None,
        image_store=config.image_store,
        host_namespaces=host_namespaces,
        host_paths=config.host_paths,
        image_names=config.image_names,
        has_stand_ins=config.has_stand_ins,
        pulls_images=config.pulls_images,
    )
