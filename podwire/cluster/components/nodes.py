"""Derives the configuration of each node from a plan, and runs nodes as forked processes."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import importlib
import itertools
import os
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.node.daemon import Node
from podwire.agents.node.garbage import collect_by_need, collect_when_idle
from podwire.agents.node.platform import ProcessPlatform
from podwire.agents.node_base.underlay_map import UnderlayEntry, expect
from podwire.agents.pod_network.installations import alternatives_to
from podwire.agents.pod_network.node_config import NodeConfig, Relay
from podwire.cluster.components.control_plane_process import kubeconfig
from podwire.cluster.faults.stores import FileStore
from podwire.cluster.spec.node_spec import MAX_NODES, NodeSpec
from podwire.cluster.spec.plan import ETCD_PORT, NodePlan
from podwire.cluster.spec.zones import ZONE_LABEL
from podwire.cluster.state.credentials import ADMIN, KUBELET_CLIENT, NODE, Credentials
from podwire.cluster.state.home import image_directory
from podwire.cluster.state.sockets import PORT_LISTS
from podwire.emulator.base.commands import in_terminal
from podwire.emulator.host.oci.node_images import node_names
from podwire.emulator.net.addr import Prefix, format_ip, format_mac, parse_address
from podwire.emulator.net.topology import Address, Interface

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Mapping, Sequence
    from typing import Any

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.config import KubeConfig

    Component = Callable[[RoleEnv], Coroutine[Any, Any, None]]

# A cluster is large if it has more nodes than this for each CPU.
NODES_PER_CPU: Final = 8
# A ready node collects no garbage while the others start, each of which takes up to this long.
START_OF_A_NODE_S: Final = 0.15
# The nice value of nodes in a large cluster: a tenth of the CPU weight of the servers.
NODE_NICENESS: Final = 10


def components_of(plan: ClusterPlan, credentials: Credentials) -> dict[str, Component]:
    """The components of a plan's nodes."""
    niceness = nodes_niceness(len(plan.nodes), os.cpu_count() or 1)
    configs = node_configs(plan, credentials)
    expect(configs[0].nodes if configs else ())
    _ = plan.topology.by_address  # computed before the fork, so that the nodes share it
    if plan.topology.is_routed:
        _ = plan.topology.ports
        for module in ("interfaces", "impairments", "switchboard"):
            importlib.import_module(f"podwire.agents.node.fabric.{module}")
    return {
        config.name: functools.partial(_run_node, plan.spec.name, config, niceness)
        for config in configs
    }


def node_configs(plan: ClusterPlan, credentials: Credentials) -> list[NodeConfig]:
    """Return the configurations of all machines of a plan."""
    nodes = nodes_of(plan)
    return [node_config(plan, node, credentials, nodes) for node in plan.nodes]


def added_machine(plan: ClusterPlan, fields: Mapping[str, Any]) -> Component:
    """The component of a machine that is not in the plan; for ``fields`` see ``zygote_fields``."""
    node = _added(plan, fields)
    return _later(replace(plan, nodes=(*plan.nodes, node)), node, joins_later=True)


def node_after_changes(plan: ClusterPlan, changes: Mapping[str, Any], name: str) -> Component:
    """The component of a node when some have joined or left; see ``membership.changes``.

    New nodes can have the host addresses of those that have left, which this node must not confuse.
    """
    first_nodes = nodes_of(plan)
    if "roster" in changes:
        from podwire.cluster.state.roster_file import read_roster, with_roster

        roster = read_roster(plan.directory)
        assert roster is not None
        plan = with_roster(plan, roster)
    else:
        stay = (node for node in plan.nodes if node.spec.name not in changes["left"])
        joined = (_added(plan, fields) for fields in changes["joined"])
        plan = replace(plan, nodes=(*stay, *joined))
    node = next(node for node in plan.nodes if node.spec.name == name)
    return _later(plan, node, first_nodes, joins_later=node.spec.has_kubelet)


def _added(plan: ClusterPlan, fields: Mapping[str, Any]) -> NodePlan:
    network = Prefix.of(fields["ip"], fields["length"])
    zone, is_client = fields["zone"], fields["is_client"]
    spec = NodeSpec(
        fields["name"],
        fields["ip"],
        network,
        fields["gateway"],
        labels={ZONE_LABEL: zone} if zone else {},
        has_kubelet=not is_client,
        zone=zone,
        is_client=is_client,
    )
    if "address6" in fields:
        address, gateway6 = Address.parse(fields["address6"]), parse_address(fields["gateway6"])
        spec = replace(spec, ip6=address.ip, network6=address.subnet, gateway6=gateway6)
    if routed := fields.get("routed"):
        spec = replace(
            spec,
            interfaces=tuple(map(Interface.from_json, routed["interfaces"])),
            other_gateways=tuple(routed["other_gateways"]),
            loopback=routed["loopback"],
            rack=routed["rack"],
            asn=routed["asn"],
            labels=routed["labels"],
        )
    return NodePlan(spec, fields["host"], not plan.has_separate_hosts, *fields["ports"])


def _later(
    plan: ClusterPlan,
    node: NodePlan,
    first_nodes: tuple[UnderlayEntry, ...] = (),
    *,
    joins_later: bool,
) -> Component:
    """The component of a node that starts when others run already."""
    config = node_config(plan, node, Credentials.read(plan.pki), nodes_of(plan))
    config = replace(config, joins_later=joins_later, first_nodes=first_nodes)
    return functools.partial(_run_node, plan.spec.name, config, 0)


def is_large_cluster(nodes: int, cpus: int) -> bool:
    """Return whether the nodes get a lower priority, and their rarely used code is preloaded.

    Preloading saves memory, but delays the start.
    """
    return nodes > NODES_PER_CPU * cpus


def nodes_niceness(nodes: int, cpus: int) -> int:
    """Return the nice value of a cluster's nodes.

    If 100 nodes start on two CPUs with normal priority, the supervisor, etcd and the control plane
    get 2 % of a CPU each, although all nodes wait for them.  Events then also reach the nodes one
    by one instead of in batches, which doubles the CPU time.
    """
    return NODE_NICENESS if is_large_cluster(nodes, cpus) else 0


async def _run_node(cluster: str, config: NodeConfig, niceness: int, env: RoleEnv) -> None:
    if niceness:
        os.nice(niceness)
        # The node then does not preempt a server that wakes it.
        with contextlib.suppress(OSError, AttributeError):  # only Linux has this policy
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    collect_by_need(in_large_cluster=env.gathers)
    # Machines that join later may share this host.
    size = MAX_NODES if config.cluster_range else min(len(config.nodes), MAX_NODES)
    after_s = size * START_OF_A_NODE_S if env.gathers else 0.0
    config = replace(config, is_supervised=True)
    with in_terminal(cluster):  # Events suggest commands
        node = Node(config, env, ProcessPlatform(config, env))
        until_started = node.until_connected if env.gathers else None
        collecting = asyncio.create_task(
            collect_when_idle(after_s=after_s, until_started=until_started), name="node.garbage"
        )
        try:
            await node.run()
        finally:
            collecting.cancel()


def etcd_relays(ip: int, endpoints: Sequence[str]) -> list[Relay]:
    """Make etcd's endpoints reachable from the emulated network at the address ``ip``.

    The ports are the real ones; of several endpoints with one port, the later have the next free.
    """
    relays: list[Relay] = []
    for url in endpoints:
        host, _, text = url.rpartition("//")[2].rstrip("/").rpartition(":")
        taken = {relay.port for relay in relays}
        port = next(port for port in itertools.count(int(text)) if port not in taken)
        relays.append(Relay(ip, port, host.strip("[]"), int(text), "etcd"))
    return relays


def nodes_of(plan: ClusterPlan, *, kubelets: bool = True) -> tuple[UnderlayEntry, ...]:
    """The addresses of all nodes, or of the machines without a kubelet, in the file's order."""
    return tuple(
        UnderlayEntry(
            node.spec.name,
            format_ip(node.spec.ip),
            format_mac(plan.topology.by_name[node.spec.name].nic.mac),
            node.host,
            node.vxlan_port,
            node.carrier_port,
            plan.spec.network.ports.bgp,
            format_ip(node.spec.ip6) if node.spec.ip6 else "",
        )
        for node in plan.all_nodes
        if node.spec.has_kubelet == kubelets
    )


def _relays(plan: ClusterPlan) -> tuple[Relay, ...]:
    """Return the relays from the emulated addresses of the API server and etcd to the real ones."""
    api_server = Relay(
        plan.spec.control_plane_ip,
        plan.emulated_api_port,
        plan.api_host,
        plan.api_port,
        "controlplane",
        "" if plan.spec.kubernetes else str(plan.api_socket),
        ip6=plan.spec.control_plane_ip6,
    )
    etcd = etcd_relays(plan.spec.etcd_ip, plan.etcd_endpoints)
    if len(etcd) == 1 and _is_planned_etcd(plan, etcd[0]) and not plan.emulates_host_ports:
        etcd = [replace(etcd[0], port=ETCD_PORT)]
    return (api_server, *etcd)


def _is_planned_etcd(plan: ClusterPlan, relay: Relay) -> bool:
    """Return whether Podwire chose etcd's host port, as it also does for the demo's terminal."""
    is_own_port = plan.has_separate_hosts or relay.host_port == plan.etcd_port
    return relay.host == plan.etcd_host and is_own_port


def kubelet_client_ca(plan: ClusterPlan, credentials: Credentials) -> str:
    """Return the CA of the kubelets' clients; only the real API server uses a certificate."""
    return str(credentials.ca) if plan.spec.kubernetes else ""


def node_config(
    plan: ClusterPlan,
    node: NodePlan,
    credentials: Credentials,
    nodes: tuple[UnderlayEntry, ...],
) -> NodeConfig:
    """The configuration of a node; pass the same ``nodes_of`` tuple to all, to share its memory."""
    bridge = plan.spec.docker_bridge
    config = NodeConfig(
        name=node.spec.name,
        node_name=plan.spec.node_name(node.spec),
        topology=plan.topology,
        host=node.host,
        shared_host=node.shared_host,
        vxlan_port=node.vxlan_port,
        carrier_port=node.carrier_port,
        kubelet_port=node.kubelet_port,
        reports_host_port=plan.emulates_host_ports,
        etcd_endpoints=plan.etcd_endpoints,
        etcd_access=plan.spec.etcd_access,
        kubeconfig=kubeconfig(plan, credentials, NODE),
        kubelet_cert=credentials.kubelet.cert,
        kubelet_key=credentials.kubelet.key,
        kubelet_token=credentials.token(KUBELET_CLIENT),
        kubelet_client_ca=kubelet_client_ca(plan, credentials),
        root=plan.node_root(node.spec.name),
        control_socket=plan.socket(node.spec.name),
        pod_network=plan.spec.network,
        nodes=nodes,
        machines=nodes_of(plan, kubelets=False),
        cluster_dns=plan.spec.kubelet.cluster_dns or plan.spec.cluster_dns,
        cluster_domain=plan.spec.kubelet.cluster_domain,
        max_pods=plan.spec.kubelet.max_pods,
        shares_network=plan.spec.shares_node_network,
        external_dns=plan.spec.external_dns,
        era=plan.spec.era,
        proxy_mode=plan.spec.proxy_mode,
        system_pods=plan.spec.system_pods,
        installs_network=plan.spec.installs_network,
        alternatives=alternatives_to(plan.spec.network, plan.spec.installable),
        launcher=plan.launcher,
        balancer_mode=plan.spec.balancer_mode,
        balancer_pool=plan.spec.balancer_pool,
        balancer_pool6=plan.spec.balancer_pool6,
        families=plan.spec.families,
        relays=_relays(plan),
        labels=node.spec.labels,
        taints=node.spec.taints,
        is_schedulable=node.spec.is_schedulable,
        published=node.spec.published,
        heartbeat_s=plan.spec.timings.heartbeat_s,
        files=node.spec.files,
        images=node.spec.images,
        image_store=image_directory() if plan.spec.image_source else None,
        has_stand_ins=plan.spec.has_stand_ins,
        host_paths=plan.spec.host_paths,
        image_names=(
            node_names(plan.directory, node.spec.name) if plan.spec.image_source == "kind" else None
        ),
        pulls_images=plan.spec.image_source == "registry",
        # The nodes of other machines may be running already.
        joins_later=node.spec.has_kubelet and any(each.spec.has_kubelet for each in plan.remote),
        founders=plan.founders,
        joins_last=node.spec.joins_last and plan.spec.dns,
        docker_bridge=None if bridge is None else (bridge.ip, bridge.length),
        fault_store=FileStore(
            plan.directory, str(plan.socket("supervisor")) if plan.member else ""
        ),
        emulates_control=plan.spec.emulates_control,
        admin_kubeconfig=credentials.kubeconfig(ADMIN),
        cluster_range=f"127.{plan.loopback_range}." if plan.member else "",
        port_lists=plan.sockets / PORT_LISTS if plan.member else None,
    )
    if plan.member is not None:
        from podwire.cluster.components.hub_relays import through_hub

        config = through_hub(plan, config)
    return _with_users(config, plan, credentials)


def _with_users(config: NodeConfig, plan: ClusterPlan, credentials: Credentials) -> NodeConfig:
    """The configuration with a user for each of the node's programs."""
    from podwire.agents.apiserver.rbac.component_tokens import component_token
    from podwire.agents.metallb.core.account import ACCOUNT

    def acting_as(user: str) -> KubeConfig:
        return replace(config.kubeconfig, token=component_token(credentials.token(NODE), user))

    others = {
        "kube-proxy": acting_as("system:kube-proxy"),
        "network": acting_as(f"system:serviceaccount:kube-system:{plan.spec.network.account}"),
        "speaker": acting_as(f"system:serviceaccount:kube-system:{ACCOUNT}"),
        "kubeadm": kubeconfig(plan, credentials, ADMIN),
    }
    user = f"system:node:{config.kubernetes_name}"
    return replace(config, kubeconfig=acting_as(user), others=others)
