"""Derives the control plane's configuration from a plan, and runs it as a forked process.

The control plane's code is imported after the fork, to keep it out of the nodes' memory.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import gc
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.metallb.core import account as speaker
from podwire.cluster.state.contents import JOURNAL
from podwire.cluster.state.credentials import (
    ADMIN,
    CONTROLLERS,
    KUBELET_CLIENT,
    MASTERS,
    NODE,
    SCHEDULER,
    Credentials,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.host.sockets.listener import BACKLOG, UnixListener, listen_tcp
from podwire.emulator.host.sockets.peer_uid import FOR_ALL
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.gateway.definitions import DEFINITIONS as GATEWAY_API
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Mapping

    from podwire.agents.apiserver.config import ApiServerConfig, UserInfo
    from podwire.agents.apiserver.journal.core.log import Journal
    from podwire.agents.controllers.notemulated.core import Check
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network import ControlPlaneNetwork
    from podwire.cluster.components.controlplane import ControlPlaneConfig
    from podwire.cluster.components.network_choice import SwitchNodes
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv

    Definitions = tuple[Mapping[str, Any], ...]
    # Adds the dashboard's data sources for a named cluster; they are in a higher layer.
    Dashboard = Callable[[ApiServerConfig, str], ApiServerConfig]

# New objects after which the collector looks at them.  Requests leave few cycles, and with Python's
# 700 the search would be a tenth of their time.
COLLECT_AFTER: Final = 10_000
# The mode of the unix socket.
PRIVATE: Final = 0o600


async def run(
    plan: ClusterPlan, listener: socket.socket | None, dashboard: Dashboard | None, env: RoleEnv
) -> None:
    """Run the control plane of this cluster until cancelled.

    ``listener`` is the supervisor's socket at the API server's address.
    """
    # Nodes start at the same time: listen now, so that their connections wait during the imports.
    try:
        if listener is None:
            listener = listen_tcp(plan.api_host, plan.api_port, guard=FOR_ALL)
        else:
            listener.listen(BACKLOG)  # it is not listening after ``podwire crash``
    except OSError:
        listener = None  # the API server tries again and reports the error
    local = _listen_locally(plan)
    # Imports create many objects and no garbage: collecting would be a twentieth of their time.
    gc.disable()
    import_code()
    from podwire.cluster.components import controlplane
    from podwire.cluster.components.cluster_record import RecordKeeper

    gc.freeze()
    gc.set_threshold(COLLECT_AFTER)
    gc.enable()
    supervisor = functools.partial(SupervisorClient, plan.socket("supervisor"))
    switch_nodes = functools.partial(ask_supervisor, supervisor)
    config = controlplane_config(plan, Credentials.read(plan.pki), dashboard, switch_nodes)
    config = dataclasses.replace(config, record=RecordKeeper(plan.spec))
    await controlplane.run_controlplane(config, env, listener, local)


async def ask_supervisor(connect: Callable[[], SupervisorClient], network: str) -> None:
    """Have the supervisor restart the nodes with another pod network."""
    async with connect() as supervisor:
        await supervisor.switch_network(network)


def _listen_locally(plan: ClusterPlan) -> socket.socket | None:
    """Listen for the cluster's own processes, which otherwise use its port."""
    try:
        return UnixListener(str(plan.api_socket), PRIVATE).socket
    except OSError, UsageError:
        return None


def import_code() -> None:
    """Import what a control plane needs to start."""
    import podwire.agents.apiserver.storage.compaction
    import podwire.agents.apiserver.storage.etcd_store
    import podwire.cluster.components.controlplane  # noqa: F401
    from podwire.agents.controllers import table
    from podwire.emulator.kube.apimachinery.kinds.table import load_kinds

    load_kinds()
    for name in table.CONTROLLERS:
        table.load(name)


def kubeconfig(plan: ClusterPlan, credentials: Credentials, user: str) -> KubeConfig:
    """The access to the API server of a component that is the user ``user``."""
    ca_pem = credentials.ca.read_text()
    token, is_upstream = credentials.token(user), bool(plan.spec.kubernetes)
    return KubeConfig(plan.server, ca_pem=ca_pem, token=token, is_upstream=is_upstream)


def with_dns_spread(config: ControlPlaneConfig, plan: ClusterPlan) -> ControlPlaneConfig:
    """Let a DNS pod move to a later node, unless the cluster file keeps DNS away from one."""
    from podwire.agents.controllers.table import DNS_SPREAD

    if not plan.spec.dns or any(node.spec.joins_last for node in plan.nodes):
        return config
    return dataclasses.replace(config, controller_names=(*config.controller_names, DNS_SPREAD))


def _open_journal(plan: ClusterPlan) -> Journal:
    from podwire.agents.apiserver.journal.stored import StoredJournal

    return StoredJournal(plan.directory / JOURNAL, asyncio.get_running_loop().call_later)


def controlplane_config(
    plan: ClusterPlan,
    credentials: Credentials,
    dashboard: Dashboard | None = None,
    switch_nodes: SwitchNodes | None = None,
) -> ControlPlaneConfig:
    """Return the configuration; without ``switch_nodes``, manifests cannot select the network."""
    if plan.spec.installable and switch_nodes is not None:
        from podwire.cluster.components.network_choice import Candidate, with_choice

        candidates = {}
        for name in (each.name for each in plan.spec.installable):
            variant = plan.with_network(name)
            fixed = _with_fixed_network(variant, credentials)
            candidates[name] = Candidate(
                fixed, _warnings(variant, fixed.network, is_installed=False)
            )
        config = with_choice(candidates, plan.spec.network.name, switch_nodes)
    else:
        config = _with_fixed_network(plan, credentials)
    if dashboard is None:
        return config
    return dataclasses.replace(config, apiserver=dashboard(config.apiserver, plan.spec.name))


def _warnings(plan: ClusterPlan, network: ControlPlaneNetwork, *, is_installed: bool) -> Check:
    """Return the check for the parts of objects that have no effect in this cluster."""
    from podwire.agents.apiserver.config import alias_groups
    from podwire.agents.controllers.notemulated.core import findings
    from podwire.agents.pod_network.installations import Running, alternatives_to

    spec = plan.spec
    definitions = (*network.definitions, *network.default_definitions)
    groups = {each["spec"]["group"] for each in definitions}
    running = Running(
        spec.network.name,
        [(each.namespace, each.name) for each in _system_pods(plan)],
        spec.installs_network,
        alternatives_to(spec.network, spec.installable),
        is_installed,
        plan.launcher,
    )
    return functools.partial(
        findings,
        network,
        own_groups=groups.union(alias_groups(network.storage_roots)),
        has_routers=any(not machine.has_kubelet for machine in spec.machines),
        has_ipv6=6 in spec.families,
        running=running,
    )


def _with_fixed_network(plan: ClusterPlan, credentials: Credentials) -> ControlPlaneConfig:
    from podwire.agents.apiserver.config import ApiServerConfig, FrontProxy
    from podwire.cluster.components.control_plane_lock import holder_of
    from podwire.cluster.components.controlplane import ControlPlaneConfig
    from podwire.cluster.components.first_objects import first_objects

    network, system_pods = plan.spec.network.control_plane(), _system_pods(plan)
    definitions, default_definitions = _first_definitions(plan, network)
    supplied, awaited = system_pods, None
    if not plan.spec.installs_network:
        supplied, awaited = system_pods[:-1], system_pods[-1]
    front = credentials.front_proxy
    accounts = {plan.spec.network.account: tuple(network.rules), speaker.ACCOUNT: speaker.RULES}
    has_gateway = plan.spec.era.controllers.has_ingress and plan.spec.addons.ingress
    apiserver = ApiServerConfig(
        listen_host=plan.api_host,
        listen_port=plan.api_port,
        etcd_endpoints=plan.etcd_endpoints,
        etcd_access=plan.spec.etcd_access,
        etcd_is_ours=plan.embedded_etcd,
        tls_cert=str(credentials.apiserver.cert),
        tls_key=str(credentials.apiserver.key),
        client_ca=str(credentials.ca),
        service_cidr=",".join(map(str, plan.spec.service_cidrs)),
        advertise_ip=format_ip(plan.spec.advertise_ip),
        advertise_port=plan.emulated_api_port,
        kubelet_token=credentials.token(KUBELET_CLIENT),
        kubelet_ca=str(credentials.ca),
        front_proxy=FrontProxy(str(front.cert), str(front.key), str(credentials.front_proxy_ca)),
        tokens=_users_by_token(plan, credentials),
        node_port_range=plan.spec.node_ports,
        definitions=definitions,
        default_definitions=(*default_definitions, *(GATEWAY_API if has_gateway else ())),
        first_objects=first_objects(
            credentials.ca.read_text(), plan.spec.era.controllers, plan.spec.addons
        ),
        always_serves_metrics=plan.spec.addons.metrics,
        storage_roots=network.storage_roots,
        admissions=network.admissions,
        not_emulated=_warnings(plan, network, is_installed=True),
        behavior=plan.spec.era.api_server,
        evict_after_s=plan.spec.timings.evict_after_s,
        rbac=None if plan.spec.rbac and plan.spec.is_rbac_implied else plan.spec.rbac,
        component_key=credentials.token(NODE),
        accounts={name: rules for name, rules in accounts.items() if rules},
        open_journal=lambda: _open_journal(plan),
        # The first is kube-proxy, which no user installs.
        supplied=tuple(obj for pod in supplied[1:] for obj in pod.manifest()),
    )
    return ControlPlaneConfig(
        apiserver,
        kubeconfig(plan, credentials, CONTROLLERS),
        kubeconfig(plan, credentials, SCHEDULER),
        network,
        format_ip(plan.spec.cluster_dns) if plan.spec.dns else "",
        plan.spec.era.controllers,
        plan.spec.timings.not_ready_after_s,
        ",".join(map(str, plan.spec.balancer_pools)),
        str(credentials.ca),
        str(credentials.ca.with_suffix(".key")),
        plan.spec.addons,
        supplied,
        kubeconfig(plan, credentials, ADMIN),
        holder=holder_of(plan),
        balancer_mode=plan.spec.balancer_mode,
        topology=lambda: plan.topology,
        node_ranges=plan.spec.node_ranges,
        awaited_pod=awaited,
        installs_network=plan.spec.installs_network,
    )


def _first_definitions(
    plan: ClusterPlan, network: ControlPlaneNetwork
) -> tuple[Definitions, Definitions]:
    """Return the network's definitions that are stored at the start, and those only served."""
    if plan.spec.installs_network:
        return network.definitions, network.default_definitions
    known = (*network.definitions, *network.default_definitions)
    own = tuple(each for each in known if each["spec"]["group"] in network.storage_roots)
    # The real API server must know the network's groups as aggregated before it sees a definition,
    # and cannot serve the others without storing them.  The network's controllers watch those.
    return (), own if plan.spec.kubernetes else tuple(each for each in known if each not in own)


def _users_by_token(plan: ClusterPlan, credentials: Credentials) -> dict[str, UserInfo]:
    from podwire.agents.apiserver.config import UserInfo

    tokens = {user.token: UserInfo(user.name, user.groups) for user in credentials.users.values()}
    # A machine's hub reads for all its nodes with this token, which also signs their own tokens.
    tokens[credentials.token(NODE)] = UserInfo(NODE, (MASTERS,))
    return tokens


def _system_pods(plan: ClusterPlan) -> tuple[SystemPod, ...]:
    if not plan.spec.system_pods:
        return ()
    from podwire.agents.node.system_pods.kube_proxy import system_pods

    return system_pods(plan.spec.network, plan.spec.proxy_mode, plan.spec.era)
