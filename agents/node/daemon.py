"""One node: an emulated kernel on real sockets, and the daemons of a Kubernetes node on it.

It serves the ``NodeMethod``s on its control socket.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import os
import signal
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni.portmap import WithHostPorts
from podwire.agents.kubelet.daemon import run_kubelet
from podwire.agents.kubelet.node_commands import container_commands
from podwire.agents.kubeproxy.core.ruleset import NodeConfig as ProxyNode
from podwire.agents.kubeproxy.daemon import KubeProxyConfig, run_kubeproxy
from podwire.agents.node.boot import boot, prepare_disk, root_shell
from podwire.agents.node.commands import NodeCommands
from podwire.agents.node.core.cuts import KUBE_PROXY
from podwire.agents.node.core.dns_service import name_of_dns
from podwire.agents.node.full_tables import FullTables
from podwire.agents.node.gateway.early_ports import EarlyPorts
from podwire.agents.node.gateway.host_ports import HostPorts
from podwire.agents.node.gateway.node_ports import NodePorts
from podwire.agents.node.gateway.stack import Outside
from podwire.agents.node.gathering import Gathering
from podwire.agents.node.joining import until_others_are_used
from podwire.agents.node.kubelet import kubelet_config, said_of
from podwire.agents.node.laptop import PROXY_PORT, laptop_commands, prepare_laptop
from podwire.agents.node.links import Links, server_network
from podwire.agents.node.observe import Observer
from podwire.agents.node.peers import Peers
from podwire.agents.node.progress import Applied
from podwire.agents.node.route_notices import RouteNotices
from podwire.agents.node.segment import Segment
from podwire.agents.node.ssh_server import SshServer
from podwire.agents.node.underlay_map import UnderlayEntry, UnderlayMap
from podwire.agents.pod_network import LEAVE_S, Machine
from podwire.emulator.base.control_methods import NodeMethod, NodeUpgrade
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import ETCD
from podwire.emulator.host.sockets.control import ControlServer
from podwire.emulator.net.addr import format_ip, format_mac
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.devices.underlay import Underlay
from podwire.emulator.net.topology import MTU, NIC, mac_of
from podwire.emulator.net.udp.real_mtu import real_mtu
from podwire.emulator.net.udp.underlay import UnderlayDriver
from podwire.emulator.userland.shell.processes import Processes
from podwire.etcd.client import EtcdClient

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubelet.pod_sockets import PodSockets
    from podwire.agents.node.config import NodeConfig
    from podwire.agents.node.joined_programs import JoinedPrograms
    from podwire.agents.pod_network import NodeNetwork
    from podwire.emulator.host.linux.twins import Twins
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.emulator.userland.shell.context import ShellContext

DAEMONS: Final = ("kubelet", "kube-proxy")


async def run_node(config: NodeConfig, env: RoleEnv) -> None:
    """Run until cancelled; ready when all of its daemons are.

    Raises UsageError for an address or port that is in use.
    """
    node = _Node(config, env)
    try:
        await node.start()
        await node.run()
    finally:
        await node.close()


class _Node:
    def __init__(self, config: NodeConfig, env: RoleEnv) -> None:
        self._config = config
        self._env = env
        loop = asyncio.get_running_loop()
        self._early_ports = EarlyPorts(config.root, config.host, env.log)
        self._kernel = boot(config, env, real_mtu(config.host) or MTU)
        self._full_tables = FullTables(self._kernel, env.log)
        root = self._kernel.root
        eth0 = root.device(NIC)
        assert isinstance(eth0, Underlay)
        self._eth0 = eth0
        self._outside = Outside(config, env, eth0.mac, lambda name: self._links.node_address(name))
        segment = Segment(eth0, self._outside.device)
        for ip in self._outside.own_addresses:
            segment.add_local(ip, self._outside.device.mac)
        for relay in config.shared_relays:
            segment.add_server(relay.ip, relay.port, mac_of(relay.ip))
        self._outside.connect(segment.deliver_from_outside)
        self._links = Links(config, env, eth0, self._outside)
        self._processes = Processes()
        self._driver = UnderlayDriver(
            self._kernel,
            segment,
            config.host,
            vxlan_port=config.vxlan_port,
            carrier_port=config.carrier_port,
            shared_host=config.shared_host,
            on_unknown_source=lambda source, packet: self._peers.learn(source, packet),
            guard=env.guard,
            is_node=config.is_node,
            is_local_peer=config.is_node if config.has_local_peers else None,
        )
        own = {config.ip, *self._outside.own_addresses}
        self._peers = Peers(config, env, self._driver, self._links, own)
        self._network = StackNetwork(root, loop, hosts={config.name: [format_ip(config.ip)]})
        self._servers = server_network(config, self._network, self._links)
        self._links.on_change += (self._servers.close_direct, self._tell_faults)
        self._node_ports = NodePorts(
            self._outside.network,
            node_ip=format_ip(config.ip),
            host=config.host,
            log=env.log,
            guard=env.guard,
            is_node=config.is_node,
            early=self._early_ports,
        )
        self._host_ports = HostPorts(self._node_ports, self._early_ports)
        commands = NodeCommands(self._shell_context, config.era)
        self._ssh = SshServer(commands, config.kubelet_token, env.log)
        observer = Observer(self._kernel, env)
        self._control = ControlServer(
            {
                NodeMethod.STATUS: self._status,
                NodeMethod.EXEC: commands.exec,
                NodeMethod.READ_CUTS: self._read_cuts,
                NodeMethod.CRASH: self._crash,
                NodeMethod.RESET_CONNECTIONS: self._reset_connections,
                NodeMethod.GIVE_BACK: self._give_back,
                NodeMethod.REACHES: self._reaches,
                NodeMethod.KNOW_NODES: self._know_nodes,
                NodeMethod.FORGET_NODE: self._forget_node,
                NodeMethod.UNTIL_APPLIED: self._until_applied,
                NodeMethod.ALL_ARE_THERE: self._all_are_there,
                NodeMethod.UNTIL_CONNECTED: self._until_connected,
                **observer.handlers(),
            },
            env.log,
            taking_over={NodeUpgrade.USE_SOCKET: self._use_socket, NodeUpgrade.JOIN: self._join},
        )
        self._routes = RouteNotices(root.main, env)
        self._not_ready = set(DAEMONS if config.has_kubelet else ())
        self._pods: NodeNetwork | None = None
        self._kubelet: Kubelet | None = None
        self._sockets: PodSockets | None = None
        self._joined: JoinedPrograms | None = None
        self._twins: Twins | None = None
        self._ready = False
        self._gathering = Gathering(is_over=not env.gathers)
        # Set when kube-proxy has programmed what Services there are.
        self._has_rules = asyncio.Event()
        self._applied = Applied()
        self._applied_at = 0.0

    async def start(self) -> None:
        """Open the sockets of the underlay and the relays, and the control socket."""
        config = self._config
        self._links.read()
        try:
            await self._driver.start()
        except OSError as error:
            hint = "; is this node already running?" if error.errno == errno.EADDRINUSE else ""
            raise UsageError(
                f"cannot bind UDP ports {config.vxlan_port} and {config.carrier_port} on "
                f"{config.host}: {error.strerror or error}{hint}"
            ) from None
        await self._outside.start(self._network)
        await self._node_ports.publish(config.published)
        prepare_disk(config)
        config.control_socket.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        await self._control.listen(str(config.control_socket))
        self._links.read()  # nobody could tell this node of a change until now
        await self._ssh.start(self._network)

    async def run(self) -> None:
        """Run the daemons until cancelled."""
        config = self._config
        entry = UnderlayEntry(
            config.name,
            format_ip(config.ip),
            format_mac(self._eth0.mac),
            config.host,
            self._driver.vxlan_port,
            self._driver.carrier_port,
            config.pod_network.ports.bgp,
        )
        if config.pod_network.discovers_nodes:
            # Its daemons find only each other.
            others = (*config.machines, *(() if config.has_kubelet else config.nodes))
            self._peers_changed([each for each in others if each.name != config.name], [])
        # The wire is no program of the node: what it needs of etcd is lost on no link.
        async with self._etcd(self._servers) as client, self._etcd(None) as wire_client:
            if not config.has_kubelet:
                self._ready = True
                self._env.ready(f"machine {config.name}")
                await self._run_wire(wire_client, entry)
                return
            pods = self._pods = config.pod_network.node(self._machine(client))
            self._not_ready |= {*pods.daemons}
            self._host_ports.set_network_ports(pods.host_ports)
            daemons = asyncio.create_task(
                self._run_daemons(pods, wire_client, entry), name="daemons"
            )
            try:
                await asyncio.shield(daemons)
            except asyncio.CancelledError:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(LEAVE_S):
                        await pods.leave()
                raise
            finally:
                daemons.cancel()
                await asyncio.wait([daemons])

    async def _run_wire(self, client: EtcdClient, entry: UnderlayEntry) -> None:
        """Connect with the other nodes, and the host with this one."""
        async with asyncio.TaskGroup() as group:
            if not self._config.pod_network.discovers_nodes:
                underlay = UnderlayMap(
                    client, entry, self._peers_changed, self._env.log, self._gathering.reading_nodes
                )
                group.create_task(underlay.run(), name="node.underlay")
            group.create_task(self._node_ports.run(), name="node.ports")

    async def _run_daemons(
        self, pods: NodeNetwork, wire_client: EtcdClient, entry: UnderlayEntry
    ) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._run_wire(wire_client, entry), name="node.wire")
            group.create_task(pods.run(self._daemon_env), name="node.network")
            group.create_task(self._run_kubeproxy(), name="kube-proxy")
            # After a crash Services with pods on other nodes are back first: on a busy machine the
            # kubelet's start would delay them.  Both need the API server.
            await self._has_rules.wait()
            await self._node_ports.until_settled()
            if self._config.joins_last:
                await until_others_are_used(self._config.kubeconfig_of("kubeadm"), self._servers)
            group.create_task(self._run_kubelet(pods), name="kubelet")

    def _etcd(self, network: ServerNetwork | None) -> EtcdClient:
        """A client of etcd over a network, or over the host's; it connects at its first request."""
        return EtcdClient(
            self._config.etcd_endpoints,
            access=self._config.etcd_access,
            rng=self._env.rng,
            notices=self._env.server(ETCD),
            network=network,
        )

    async def close(self) -> None:
        """Close all sockets."""
        self._early_ports.close()
        if self._twins is not None:
            self._twins.close()
        await self._control.close()
        await self._ssh.close()
        await self._outside.close()
        await self._driver.close()

    # -- daemons -----------------------------------------------------------------------------------

    def _daemon_env(self, name: str) -> RoleEnv:
        def ready(info: str) -> None:
            self._not_ready.discard(name)
            if name == "kube-proxy":
                self._has_rules.set()
            # Restarts of daemons are not reported again.
            if not self._not_ready and not self._ready:
                self._ready = True
                self._env.ready(f"node {self._config.name}")

        return dataclasses.replace(self._env.child(name), on_ready=ready)

    def _machine(self, client: EtcdClient) -> Machine:
        """Return the node's resources for its pod network."""
        config = self._config
        return Machine(
            config=dataclasses.replace(config, kubeconfig=config.kubeconfig_of("network")),
            env=self._env,
            kernel=self._kernel,
            nic=NIC,
            sockets=self._network,
            etcd=client,
            vxlan_source_ports=self._driver.source_ports,
            nodes_changed=self._peers_changed,
            servers=self._servers,
            links=self._links,
            renew_pods=self._renew_pods,
            real_address=self._peers.real_address,
            reading_nodes=self._gathering.reading_nodes,
        )

    def _renew_pods(self, sandbox_ids: Iterable[str]) -> None:
        if self._kubelet is not None:
            for sandbox_id in sandbox_ids:
                self._kubelet.renew_sandbox(sandbox_id)

    def _set_kubelet(self, kubelet: Kubelet) -> None:
        self._kubelet = kubelet
        kubelet.services.add_handler(self._applied.know_name)

    async def _run_kubelet(self, pods: NodeNetwork) -> None:
        config = self._config
        kubelet = kubelet_config(
            config,
            pods,
            self._until_reachable,
            lambda: said_of(pods, self._links, self._routes),
            self._host_ports.set_pod_ports,
            self._real_networks,
        )
        await run_kubelet(
            kubelet,
            self._daemon_env("kubelet"),
            self._kernel,
            WithHostPorts(pods.plugin, self._kernel, config.root),
            self._network,
            servers=self._servers,
            on_created=self._set_kubelet,
            processes=self._processes,
        )

    def _tell_faults(self) -> None:
        if self._kubelet is not None:
            self._kubelet.node.look_again()

    async def _until_reachable(self) -> None:
        """Return when packets pass between this node and the API server."""
        for relay in self._config.relays:
            if relay.name == "controlplane":
                await self._links.until_whole(relay.ip)

    async def _run_kubeproxy(self) -> None:
        config = self._config
        node = ProxyNode(
            config.kubernetes_name,
            format_ip(config.ip),
            cluster_cidr=config.pod_network.pod_cidr,
            profile=config.profile,
            mode=config.proxy_mode,
        )
        proxy = KubeProxyConfig(
            config.kubeconfig_of("kube-proxy"),
            node,
            on_node_ports=self._host_ports.set_node_ports,
            on_external_ports=self._host_ports.set_external_ports,
            on_applied=self._rules_applied,
            on_services_applied=self._applied.services.reach,
            servers=self._servers,
            network=self._network,
        )
        env = self._daemon_env("kube-proxy")

        async def run(on_ready: Callable[[str], None]) -> None:
            await run_kubeproxy(proxy, dataclasses.replace(env, on_ready=on_ready), self._kernel)

        await self._links.programs.run(KUBE_PROXY, run, env.on_ready)

    def _peers_changed(self, up: list[UnderlayEntry], removed: list[UnderlayEntry]) -> None:
        self._peers.change(up, removed)
        if self._pods is not None:
            self._pods.peers_changed(up, removed)

    # -- control -----------------------------------------------------------------------------------

    def _shell_context(self, **streams: Any) -> ShellContext:
        own = laptop_commands(self._config) if self._pods is None else self._pods.commands
        commands = dict(own)
        commands |= container_commands(self._kubelet, self._config.era)
        streams["processes"] = self._processes
        return root_shell(self._config, self._env, self._kernel, self._network, commands, **streams)

    async def _know_nodes(self, call: Call) -> None:
        """Learn the names and addresses of a cluster's nodes, on a machine that is none of them."""
        entries = [
            UnderlayEntry(name, format_ip(ip), format_mac(mac_of(ip)), *addresses)
            for name, ip, *addresses in call.param("nodes", list)
        ]
        self._network.hosts.update({entry.name: [entry.ip] for entry in entries})
        self._peers_changed(entries, [])
        prepare_laptop(self._config)
        self._host_ports.set_network_ports([("tcp", PROXY_PORT)])

    async def _forget_node(self, call: Call) -> None:
        """A node was removed from the cluster; networks that use etcd know it from there."""
        name, ip, *addresses = call.param("node", list)
        if self._config.pod_network.discovers_nodes:
            mac = format_mac(mac_of(ip))
            self._peers_changed([], [UnderlayEntry(name, format_ip(ip), mac, *addresses)])

    async def _reaches(self, call: Call) -> bool | None:
        """Whether packets to another node's pods are sent; None if the routes say it."""
        return None if self._pods is None else self._pods.reaches(call.param("node", str))

    def _rules_applied(self, version: int) -> None:
        if version > self._applied.rules.reached:
            self._applied_at = self._env.clock.monotonic()
            self._applied.rules.reach(version)

    async def _until_applied(self, call: Call) -> float:
        """Return when Services and EndpointSlices up to the ``resource_version`` have rules.

        The answer is the monotonic time at which the newest of them got theirs.

        Of the two, one may be known before the other: ``service_version`` is for Services alone,
        and waits for their names, too.
        """
        versions = call.param("resource_version", int), call.param("service_version", int, 0)
        await self._applied.until(*versions)
        return self._applied_at

    async def _all_are_there(self, call: Call) -> bool:
        """Read the other nodes; True if that is not all, and ``until_connected`` is to follow."""
        await self._gathering.end()
        return self._pods is not None and self._pods.connected is not None

    async def _until_connected(self, call: Call) -> None:
        if self._pods is not None and self._pods.connected is not None:
            await self._pods.connected.wait()

    async def _read_cuts(self, call: Call) -> None:
        self._links.read()

    async def _crash(self, call: Call) -> None:
        """Die as when all programs are killed: the kernel resets their connections."""
        for name in self._kernel.netns_names():
            self._kernel.netns(name).sockets.reset_connections()
        self._driver.flush()
        # At once: other nodes connect again, and must not be accepted.
        os.kill(os.getpid(), signal.SIGKILL)

    async def _reset_connections(self, call: Call) -> None:
        """Reset the TCP connections with the node ``ip``, whose kernel died with its programs."""
        ip, died_at = call.param("ip", int), call.param("died_at", float)
        if self._links.incoming(ip) is None:
            for name in self._kernel.netns_names():
                self._kernel.netns(name).sockets.forget_host(ip, died_at)

    async def _use_socket(
        self, call: Call, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """A program of this machine uses a socket of a pod."""
        if self._sockets is None:
            # Few nodes need it.
            from podwire.agents.kubelet.pod_sockets import PodSockets

            self._sockets = PodSockets(lambda: self._kubelet, self._network)
        await self._sockets.serve(call, reader, writer)

    async def _join(
        self, call: Call, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """A program of this machine joins the network of a pod or of the node."""
        if self._joined is None:
            # Few nodes need it.
            from podwire.agents.node.joined_programs import JoinedPrograms

            self._joined = JoinedPrograms(
                self._config, self._kernel, lambda: self._kubelet, self._real_networks()
            )
        await self._joined.serve(call, reader, writer)

    def _real_networks(self) -> Twins:
        """Those of real programs; few nodes have any."""
        if self._twins is None:
            from podwire.emulator.host.linux.twins import Twins

            self._twins = Twins(self._kernel, self._env.child("programs").log)
        return self._twins

    async def _give_back(self, call: Call) -> None:
        """The node is about to be removed."""
        if self._pods is not None:
            await self._pods.give_back()

    def _faults(self) -> list[str]:
        faults = [] if self._pods is None else [*self._pods.faults()]
        faults += self._full_tables.current()
        counters = self._driver.counters()
        if counters.send_drops:
            cause = f" ({counters.last_error})" if counters.last_error else ""
            faults.append(f"{counters.send_drops} packets to other nodes could not be sent{cause}")
        return faults

    def _dns_service(self) -> str:
        """The Service that pods ask for names."""
        address = self._config.cluster_dns
        if self._kubelet is None or address is None:
            return ""
        return name_of_dns(self._kubelet.service_at(format_ip(address)))

    async def _status(self, call: Call) -> dict[str, Any]:
        return {
            "name": self._config.name,
            "ip": format_ip(self._config.ip),
            "underlay": self._config.host,
            "vxlan_port": self._driver.vxlan_port,
            "carrier_port": self._driver.carrier_port,
            "kubelet_port": self._config.kubelet_port,
            "etcd_endpoints": list(self._config.etcd_endpoints),
            "network": self._config.pod_network.name,
            **self._config.pod_network.node_status(self._config.host, self._config.control_socket),
            "pid": os.getpid(),
            "ready": self._ready,
            "waiting_for": sorted(self._not_ready),
            "counters": self._driver.counters()._asdict(),
            "drops": {
                str(reason): counter.packets
                for reason, counter in self._kernel.root.drops.items()
                if counter.packets
            },
            "peers": [format_ip(peer.ip) for peer in self._driver.peers()],
            "faults": self._faults(),
            "dns_service": self._dns_service(),
            "external_services": self._host_ports.external_services(),
            "network_status": {} if self._pods is None else self._pods.status(),
        }
