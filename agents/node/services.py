"""Runs the daemons of a Kubernetes node: the pod network, kube-proxy and the kubelet."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni.chains import CniRuntime
from podwire.agents.kubelet.config import KUBELET_PORT
from podwire.agents.kubelet.daemon import run_kubelet
from podwire.agents.kubeproxy.core.ruleset import NodeConfig as ProxyNode
from podwire.agents.kubeproxy.daemon import KubeProxyConfig, run_kubeproxy
from podwire.agents.node.cni_files import prepare_cni_files
from podwire.agents.node.faults import NodeFaults
from podwire.agents.node.host_traffic_gate import HostTrafficGate
from podwire.agents.node.kubelet import kubelet_config, node_annotations
from podwire.agents.node.late_join import until_others_are_used
from podwire.agents.node.listeners import emulated_listeners, real_listeners
from podwire.agents.node.progress import Applied
from podwire.agents.node.route_notices import RouteNotices
from podwire.agents.node.speaker import Speaker
from podwire.agents.node.units.processes import list_process
from podwire.agents.pod_network import LEAVE_S, Machine
from podwire.agents.pod_network.installations import BUILT_IN, OPERATOR_IMAGE, of_image, short_name
from podwire.emulator.base.notices import ETCD
from podwire.emulator.base.waits import shielded
from podwire.emulator.kube.client.announcements import uses_bgp
from podwire.emulator.net.addr import format_ip, prefix_or_none
from podwire.emulator.net.faults import BIRD, CRASH, KUBE_PROXY, KUBELET, SPEAKER
from podwire.emulator.userland.shell.options import OptionError
from podwire.emulator.userland.shell.processes import Processes
from podwire.etcd.client import EtcdClient

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable, Sequence

    from prometheus_client.core import Metric

    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubeproxy.proxier import Proxier
    from podwire.agents.metallb.daemon import BgpSpeaker
    from podwire.agents.metallb.state import SpeakerState
    from podwire.agents.node.platform import Platform
    from podwire.agents.node.system_pods.pods import SystemPods
    from podwire.agents.node.uplink import Uplink
    from podwire.agents.node_base.unit import Unit
    from podwire.agents.pod_network import Daemon, DaemonEnv, NodeNetwork
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.agents.router.speakers import RouterSpeakers
    from podwire.emulator.host.control.node_state import Listener
    from podwire.emulator.host.linux.host_namespaces import HostNamespace, HostNamespaces
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.aio.stack_connector import Dialer
    from podwire.emulator.net.faults import ProcessFault
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.image import PulledImage

    RunNetwork = Callable[[DaemonEnv], Coroutine[Any, Any, None]]

KUBERNETES: Final = ("kubelet", "kube-proxy")
SYSTEM_PODS: Final = "system-pods"


class Services:
    """The daemons of one machine.  Without a kubelet it has none, except for a router's BIRD."""

    def __init__(
        self,
        config: NodeConfig,
        env: RoleEnv,
        platform: Platform,
        kernel: Kernel,
        uplink: Uplink,
        shell: Callable[..., ShellContext],
    ) -> None:
        self._shell = shell
        self.config = config
        self._env = env
        self._platform = platform
        self.kernel = kernel
        self.uplink = uplink
        self._host_traffic = HostTrafficGate(uplink.shortcut)
        self._routes = RouteNotices((layer.main for layer in kernel.root.layers()), env)
        self._speaker = Speaker(config, kernel.root, platform.control)
        self.notices, self.links = env.notices, uplink.links
        # By IP version, kube-proxy's last proxier that has programmed rules.
        self.proxiers: dict[int, Proxier] = {}
        self.processes = Processes()
        self.pods: NodeNetwork | None = None
        self.cni: CniRuntime | None = None
        self.kubelet: Kubelet | None = None
        self.system_pods: SystemPods | None = None
        # The ranges of pods as the network reports them, unless they are the cluster file's.
        self.network_ranges: Sequence[Prefix] = ()
        self.is_ready = False
        # The daemons that have not reported their readiness yet.
        self.waiting_for = set(KUBERNETES if config.has_kubelet and config.runs_kubernetes else ())
        self.applied = Applied(env.clock)
        # Recreates the sandboxes with these IDs, whose addresses are no longer valid.
        self.renew_pods: Callable[[Iterable[str]], None] = self._renew_pods
        # Set when kube-proxy has programmed the existing Services.
        self._has_rules = asyncio.Event()
        self._host_namespaces: HostNamespaces | None = None
        self.faults = NodeFaults(config, env, kernel, uplink.links, uplink.boundary.root.kernel)
        names = config.pod_network.units if config.has_kubelet else ()
        if self.waiting_for:
            speaker = (SPEAKER,) if config.topology.is_routed else ()
            names = (KUBELET, KUBE_PROXY, *names, *speaker)
        self.bgp_speaker: BgpSpeaker | None = None
        # Set when a Service is to be announced by BGP.
        self._needs_bgp = asyncio.Event()
        # Set when a Service is to be announced in any way, or a speaker pod runs.
        self._needs_speaker = asyncio.Event()
        self._speaker.on_change = self._needs_speaker.set
        self.router: RouterSpeakers | None = None
        if config.machine.speaks_bgp:
            from podwire.agents.router.speakers import RouterSpeakers

            self.router = RouterSpeakers(config, kernel, uplink.network, uplink.links.name_of)
            names = (BIRD,)
        self.units = {name: self.faults.programs.unit(name) for name in names}
        for unit in self.units.values():
            list_process(unit, self.processes, config.kubernetes_name)
        uplink.links.on_change.append(self._report_annotations)

    @cached_property
    def enforces_policies(self) -> bool:
        """Whether the pod network enforces NetworkPolicies."""
        return self.config.pod_network.control_plane().enforces_policies

    async def run(self) -> None:
        """Run the uplink and the daemons until cancelled; report readiness once all are ready."""
        config, env = self.config, self._env
        if self.router is not None:
            await self._run_router(self.router)
            return
        if not config.has_kubelet:
            self.is_ready = True
            env.ready(f"machine {config.name}")
            await self.uplink.run()
            return
        prepare_cni_files(config.root, config.pod_network.name, env.log)
        async with EtcdClient(
            config.etcd_endpoints,
            access=config.etcd_access,
            rng=env.rng,
            notices=env.server(ETCD),
            network=self.uplink.servers,
        ) as etcd:
            pods, run_network = self._create_network(self._machine(etcd))
            self.waiting_for |= {*pods.daemons}
            self._use_network(pods)
            daemons = asyncio.create_task(self._run_daemons(pods, run_network), name="daemons")
            try:
                await shielded(daemons)
            except asyncio.CancelledError:
                # A simulated power failure cancels the daemons too.
                if not daemons.cancelling():
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(LEAVE_S):
                            await (self.pods or pods).leave()
                raise
            finally:
                daemons.cancel()
                await asyncio.wait([daemons])

    async def _run_router(self, router: RouterSpeakers) -> None:
        def before_kill() -> None:
            # Unless it crashes, bird notifies its neighbors and removes its routes.
            if (fault := self.units[BIRD].fault) is not None and fault.kind == CRASH:
                router.prepare_kill()

        self.waiting_for.add(BIRD)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.uplink.run(), name="node.uplink")
            env = self._daemon_env(BIRD)
            await self.faults.programs.supervise(BIRD, env, router.run, before_kill)

    def _create_network(self, machine: Machine) -> tuple[NodeNetwork, RunNetwork]:
        network = self.config.pod_network
        # These follow the cluster's nodes by themselves.
        if network.units or network.discovers_nodes:
            pods = network.node(machine)
            self.uplink.on_peers = pods.peers_changed
            return pods, pods.run
        from podwire.agents.node.units.network_restarts import NetworkRestarts

        restarts = NetworkRestarts(machine, self._use_network)
        self.uplink.on_peers = restarts.peers_changed
        return restarts.pods, restarts.run

    def _use_network(self, pods: NodeNetwork) -> None:
        self.pods = pods
        # On a shared host, a client could not choose the node.
        ports = () if self.config.shared_host else pods.host_ports
        self.uplink.host_ports.set_network_ports(ports)

    async def _run_daemons(self, pods: NodeNetwork, run_network: RunNetwork) -> None:
        config, uplink = self.config, self.uplink
        async with asyncio.TaskGroup() as group:
            if "protocol" in config.shows:
                from podwire.agents.node.terminal.protocol_log import log_protocol

                # Tasks start in order, so it sees the first message.
                printing = log_protocol(config, self._env.log, pods, self.units)
                group.create_task(printing, name="node.protocol-log")
            if config.system_pods and config.runs_kubernetes:
                group.create_task(self._use_system_pods(pods), name="node.system-pods")
            group.create_task(uplink.run(), name="node.uplink")
            group.create_task(self._run_network(run_network), name="node.network")
            if not config.runs_kubernetes:
                return
            group.create_task(self._run_kubeproxy(), name="kube-proxy")
            # After a crash, Services with pods on other nodes recover first: on a busy host the
            # kubelet's start would delay them.  Both need the API server.
            await self._has_rules.wait()
            await uplink.node_ports.until_settled()
            if config.joins_last:
                await until_others_are_used(config.kubeconfig_of("kubeadm"), uplink.servers)
            group.create_task(self._run_kubelet(pods), name="kubelet")
            group.create_task(self._speaker.run(), name="node.speaker")
            group.create_task(self._run_layer_2_speaker(), name="node.layer-2")
            await self._run_bgp_speaker(pods)

    async def _run_network(self, run_network: RunNetwork) -> None:
        if self.system_pods is not None and self.awaits_network:
            names = [self.config.pod_network.name, *(x.network for x in self.config.alternatives)]
            text = "%s starts with its pod; the node is NotReady until then"
            self._env.log.info(text, " or ".join(names))
            await self.system_pods.has_network.wait()
        await run_network(self._daemon_env)

    @property
    def awaits_network(self) -> bool:
        """Whether the pod network has yet to start, because the user's pod for it has not run."""
        return self.system_pods is not None and not self.system_pods.has_network.is_set()

    @cached_property
    def _speaker_state(self) -> SpeakerState:
        from podwire.agents.metallb.state import SpeakerState

        return SpeakerState()

    async def _supervise_speaker(
        self, half: Daemon, before_kill: Callable[[], None] | None = None
    ) -> None:
        self.units[SPEAKER] = self.faults.programs.unit(SPEAKER)
        env = dataclasses.replace(self._env.child(SPEAKER), on_ready=lambda info: None)
        await self.faults.programs.supervise(SPEAKER, env, half, before_kill)

    async def _run_layer_2_speaker(self) -> None:
        await self._needs_speaker.wait()
        from podwire.agents.metallb.layer2 import run_layer_2
        from podwire.agents.node.units.layer2_speaker import layer_2_node

        netfilter = self.kernel.root.netfilter
        node = layer_2_node(self.config, self.uplink, netfilter, self._speaker, self._speaker_state)
        await self._supervise_speaker(lambda env: run_layer_2(node, env), self._leave_memberlist)

    def _leave_memberlist(self) -> None:
        """Let a speaker that terminates leave memberlist; a killed one has no time for that."""
        if not self.units[SPEAKER].was_killed:
            self._speaker_state.leave()

    async def _run_speaker_container(self, ctx: ContainerContext) -> int:
        from podwire.agents.node.units.layer2_speaker import run_container

        self._needs_speaker.set()
        journal = self.faults.programs.unit(SPEAKER).journal
        return await run_container(ctx, self._speaker_state, journal)

    async def _run_bgp_speaker(self, pods: NodeNetwork) -> None:
        """Run MetalLB's speaker; where it rarely has peers, only once a Service uses BGP."""
        config = self.config
        if pods.peers_with_routers or not config.topology.is_routed:
            await self._needs_bgp.wait()
        from podwire.agents.node.units.bgp_speaker import create_speaker

        speaker = create_speaker(
            config,
            self.kernel,
            self.uplink,
            self._needs_bgp,
            self._speaker_state,
            peers_with_routers=pods.peers_with_routers,
        )
        self.bgp_speaker = speaker
        await self._supervise_speaker(speaker.run, speaker.prepare_kill)

    def _service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is not None and uses_bgp(new):
            self._needs_bgp.set()
        # kube-proxy's rules would then take the daemons' own connections.
        taken = () if new is None else (new.get("spec") or {}).get("externalIPs") or ()
        if taken and any(format_ip(each.ip) in taken for each in self.config.relays):
            self.uplink.shortcut.leave()

    def _use_system_pods(self, pods: NodeNetwork) -> Coroutine[Any, Any, None]:
        """Stop the daemons until their pods start them; returns the task that waits for that."""
        from podwire.agents.node.system_pods.pods import SystemPods

        system = self.system_pods = SystemPods(
            self.config, self.kernel, self.faults, pods, self._proxy_nodes()
        )
        self.waiting_for.add(SYSTEM_PODS)
        self._has_rules.set()  # the kubelet starts kube-proxy

        def on_ready(info: str) -> None:
            if self.awaits_network:
                self.waiting_for.difference_update(pods.daemons)
            self._daemon_env(SYSTEM_PODS).on_ready(info)

        return system.start(self.uplink.servers, on_ready, gathers=self._env.gathers)

    async def change_unit(
        self, name: str, ended: tuple[str, ...], added: ProcessFault | None
    ) -> None:
        """Start or stop a daemon for systemctl; only its pod can start a daemon that has one."""
        programs = self.faults.programs
        if added is None and name in programs.unused:
            raise OptionError(f"{name} is disabled by the settings of its pod; check its DaemonSet")
        if added is None and name in programs.held and not programs.is_crashed(name):
            raise OptionError(f"{name} has no running pod on this node; check its DaemonSet")
        await self.faults.change_program(name, ended, added)

    def used_units(self) -> list[Unit]:
        """Return the daemons that are meant to run."""
        return [x for name, x in self.units.items() if name not in self.faults.programs.unused]

    def routing_daemon(self) -> str:
        """Return the unit that gives the machine its routes to pods."""
        names = self.config.pod_network.units if self.router is None else self.units
        return next(name for name in names if name not in self.faults.programs.unused)

    def _set_pod_ranges(self, ranges: Sequence[Prefix]) -> None:
        planned = self.config.pod_network.pod_cidrs
        ranges = [each for each in ranges if each.version in self.config.families]
        self.network_ranges = () if {*ranges} <= {*planned} else ranges
        self.faults.pod_ranges[:] = dict.fromkeys((*planned, *ranges))
        self.uplink.boundary.route_pods(self.faults.pod_ranges)

    def _daemon_env(self, name: str) -> RoleEnv:
        def ready(info: str) -> None:
            self.waiting_for.discard(name)
            self.faults.pods_changed()  # the daemon may have added an address
            if name == "kube-proxy":
                self._has_rules.set()
            # Restarts of daemons are not reported again.
            if not self.waiting_for and not self.is_ready:
                self.is_ready = True
                self._env.ready(f"{self.config.machine.kind} {self.config.name}")

        return dataclasses.replace(self._env.child(name), on_ready=ready)

    def _machine(self, etcd: EtcdClient) -> Machine:
        """Return the node's resources for its pod network."""
        config, uplink = self.config, self.uplink
        return Machine(
            config=dataclasses.replace(config, kubeconfig=config.kubeconfig_of("network")),
            env=self._env,
            kernel=self.kernel,
            nic=config.machine.nic.name,
            sockets=self._platform.daemon_sockets(uplink.network),
            etcd=etcd,
            vxlan_source_ports=uplink.transport.source_ports,
            nodes_changed=uplink.peers_changed,
            servers=uplink.servers,
            links=uplink.links,
            shortcut=uplink.shortcut,
            passes=self._host_traffic.passes,
            renew_pods=self.renew_pods,
            renew_pods_within=self._renew_pods,
            annotations_changed=self._report_annotations,
            real_address=uplink.peers.real_address,
            reading_nodes=uplink.barrier.reading_nodes,
            supervise=self.faults.programs.supervise,
            unit_env=lambda name, env: self.faults.programs.unit(name).attach(env),
            units=self.units,
            host_namespaces=self.host_namespaces,
            pod_ranges_changed=self._set_pod_ranges,
            pod_cidrs=self._pod_cidrs,
        )

    def _pod_cidrs(self) -> list[Prefix]:
        node = None if self.kubelet is None else self.kubelet.node.known
        texts = (node or {}).get("spec", {}).get("podCIDRs") or ()
        return [*filter(None, map(prefix_or_none, texts))]

    def _proxy_nodes(self) -> list[ProxyNode]:
        """Return kube-proxy's settings for each IP version, primary first."""
        config = self.config
        return [
            ProxyNode(
                config.kubernetes_name,
                format_ip(ip),
                cluster_cidr=None if config.shares_network else cidr,
                behavior=config.era.kube_proxy,
                mode=config.proxy_mode,
            )
            for ip, cidr in zip(config.ips, config.pod_network.pod_cidrs, strict=True)
        ]

    async def _run_kubeproxy(self) -> None:
        config, uplink, system = self.config, self.uplink, self.system_pods
        nodes = self._proxy_nodes()
        proxy = KubeProxyConfig(
            config.kubeconfig_of("kube-proxy"),
            nodes[0],
            on_node_ports=uplink.host_ports.set_node_ports,
            on_external_ports=uplink.host_ports.set_external_ports,
            on_applied=self.applied.rules_applied,
            on_programmed=self._set_proxier,
            on_services_applied=self.applied.services.reach,
            servers=uplink.servers,
            network=uplink.network,
        )
        env = self.units[KUBE_PROXY].attach(self._daemon_env("kube-proxy"))

        async def run(on_ready: Callable[[str], None]) -> None:
            node, *others = nodes if system is None else system.proxies
            current = dataclasses.replace(proxy, node=node, secondary=next(iter(others), None))
            await run_kubeproxy(current, dataclasses.replace(env, on_ready=on_ready), self.kernel)

        await self.faults.programs.run(KUBE_PROXY, run, env.on_ready)

    def _metrics(self) -> Iterable[Metric]:
        from podwire.agents.node.control.live.metrics import network_metrics

        return network_metrics(self.kernel, self)

    async def _run_kubelet(self, pods: NodeNetwork) -> None:
        config, uplink = self.config, self.uplink
        kubelet = kubelet_config(
            config,
            pods,
            self._until_reachable,
            lambda: node_annotations(self.pods or pods, uplink.links, self._routes),
            uplink.host_ports.set_pod_ports,
            self.host_namespaces,
            self.faults,
        )
        kubelet = dataclasses.replace(
            kubelet,
            api_server_network=self._api_server_network,
            node_metrics=self._metrics,
            listeners_of=self._listeners_of,
            system_image=self._system_image,
            run_speaker=self._run_speaker_container,
            node_shell=self._shell,
        )
        # The containers are tasks of the kubelet, so a fault only closes its gate.
        env = self.units[KUBELET].attach(self._daemon_env("kubelet"))
        await self.faults.programs.until_startable(KUBELET, env.on_ready)
        self.cni = CniRuntime(pods.plugin, self.kernel, config.root, env, self._shell)
        await run_kubelet(
            kubelet,
            env,
            self.kernel,
            self.cni,
            uplink.network,
            servers=uplink.servers,
            on_created=self._set_kubelet,
            processes=self.processes,
        )

    def _system_image(self, pod: PodSpec, spec: ContainerSpec) -> PulledImage | None:
        """Return the image of a system container, or what replaces another image of a network."""
        if self.system_pods is not None and (own := self.system_pods.image_of(pod, spec)):
            return own
        if (installed := of_image(spec.image)) not in BUILT_IN:
            return None
        if short_name(spec.image) == OPERATOR_IMAGE:
            from podwire.agents.node.system_pods.operator import operator_image

            if operator := operator_image(self.config, spec):
                return operator
        from podwire.agents.node.system_pods.placeholders import placeholder

        return placeholder(self, installed, pod, spec)

    def _set_proxier(self, proxier: Proxier) -> None:
        self.proxiers[proxier.version] = proxier

    def _set_kubelet(self, kubelet: Kubelet) -> None:
        self.kubelet = kubelet
        self.units[KUBELET].on_restart = kubelet.node.register_again
        self.units[KUBELET].on_end = kubelet.server.abort_requests
        self.faults.watch(kubelet)
        if self.system_pods is not None:
            self.system_pods.watch(kubelet)
        kubelet.services.add_handler(self.applied.know_name)
        kubelet.services.add_handler(self._speaker.service_changed)
        kubelet.services.add_handler(self._service_changed)

    def _renew_pods(self, sandbox_ids: Iterable[str], max_grace_s: float = math.inf) -> None:
        if self.kubelet is not None:
            for sandbox_id in sandbox_ids:
                self.kubelet.renew_sandbox(sandbox_id, max_grace_s)

    def _report_annotations(self) -> None:
        if self.kubelet is not None:
            self.kubelet.node.resync()

    def _api_server_network(self) -> Dialer:
        from podwire.agents.node.boundary.api_server_dialer import api_server_dialer

        return api_server_dialer(self.config, self.uplink.boundary, self.uplink.network)

    async def _until_reachable(self) -> None:
        """Return when packets pass between this node and the API server."""
        config = self.config
        for relay in config.relays:
            if relay.name == "controlplane":
                await self.uplink.links.until_up(relay.ip)
                if relay in config.emulated_relays:
                    await self._host_traffic.until_accepted(relay.ip, config.ip, KUBELET_PORT)

    def host_namespaces(self) -> HostNamespaces:
        """Return the host network namespaces of real programs, which few nodes have."""
        if self._host_namespaces is None:
            from podwire.emulator.host.linux.host_namespaces import HostNamespaces

            config, machine = self.config, self.config.machine
            is_empty_router = machine.kind == "router" and not machine.speaks_bgp
            has_daemon = config.has_kubelet and config.pod_network.runs_real_daemon
            links = [nic.name for nic in machine.interfaces if is_empty_router or has_daemon]
            log = self._env.child("programs").log
            self._host_namespaces = HostNamespaces(self.kernel, log, links)
        return self._host_namespaces

    def host_namespace_of(self, ns: NetNs) -> HostNamespace | None:
        """Return the host network namespace that backs ``ns``, if real programs have joined it."""
        return None if self._host_namespaces is None else self._host_namespaces.find(ns)

    def _listeners_of(self, ns: NetNs) -> list[Listener]:
        return emulated_listeners(ns) + real_listeners(self.host_namespace_of(ns))

    def close(self) -> None:
        """Release the host network namespaces."""
        self.faults.close()
        if self._host_namespaces is not None:
            self._host_namespaces.close()
