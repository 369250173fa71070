"""Runs the nodes of a pod network in one process and in virtual time, for tests::

    async def scenario(world: World) -> None:
        one, two = await start_nodes(world, network, tmp_path, count=2)
        here, there = await one.add_pod(), await two.add_pod()
        assert await here.network.ping(there.ip)

    simulate(scenario)

Each node has an emulated kernel, the network's daemons, and pods; there is no kubelet and no
kube-proxy, and the API server has hardly any objects (``SimulatedApi``).  ``world.fabric`` sets
loss, latency and partitions between the nodes' ``host``s.
"""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib
import itertools
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.config import KubeletConfig
from podwire.agents.kubelet.core.sandbox import create_sandbox, delete_sandbox
from podwire.agents.kubelet.core.spec import PodSpec
from podwire.agents.node.boot import boot, root_shell
from podwire.agents.node.config import NodeConfig
from podwire.agents.node.underlay_map import UnderlayEntry
from podwire.agents.pod_network import ControlPlane, Machine
from podwire.emulator.cluster.virtual.simulated_servers import (
    ETCD,
    ETCD_PORT,
    KUBECONFIG,
    SimulatedApi,
    server_network,
    start_api_server,
    start_etcd,
)
from podwire.emulator.net import topology
from podwire.emulator.net.addr import Prefix, format_ip, format_mac
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.sim.direct import DirectNetwork
from podwire.emulator.net.sim.segment import Segment
from podwire.emulator.net.topology import MTU, NIC, Address, Interface, Topology, mac_of
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from podwire.etcd.client import EtcdClient
from podwire.etcd.core.access import NO_ACCESS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from pathlib import Path

    from podwire.agents.kubelet.core.sandbox import Sandbox
    from podwire.agents.pod_network import Network, NodeNetwork
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.sim.host import SimHost
    from podwire.emulator.net.sim.world import World

NODE_NETWORK: Final = Prefix.parse("172.17.4.0/24")
# For more nodes than fit there.
LARGE_NODE_NETWORK: Final = Prefix.parse("172.17.0.0/16")
_ETCD_ENDPOINTS: Final = (f"http://{ETCD}:{ETCD_PORT}",)
FIRST_NODE: Final = 201
# A pod has an address within milliseconds, a node a subnet within seconds.
READY_WITHIN_S: Final = 60.0


async def start_nodes(
    world: World,
    network: Network,
    root: Path,
    *,
    count: int,
    etcd: bool = False,
    later: int = 0,
    direct: bool = False,
    within_s: float = READY_WITHIN_S,
) -> list[SimulatedNode]:
    """Boot nodes and return when their daemons are ready; their files are under ``root``.

    ``etcd`` adds an etcd server, and the network's part of the control plane.  The last ``later``
    nodes are not booted: call their ``start``.  With ``direct`` the daemons' packets to other nodes
    bypass the emulated kernel (``sim.direct``), for clusters of hundreds.
    """
    segment = Segment(world)
    fits = FIRST_NODE + count < NODE_NETWORK.size
    site = NODE_NETWORK if fits else LARGE_NODE_NETWORK
    api = start_api_server(world, segment, site)
    if etcd:
        start_etcd(world, segment, site)
        world.host("controllers", "192.0.2.2").spawn(
            _control_plane(world, network), name="control plane"
        )
    entries = tuple(entry_of(number) for number in range(count))
    nodes = [
        SimulatedNode(world, segment, network, root, entry, entries, site, direct=direct, api=api)
        for entry in entries
    ]
    booted = nodes[: count - later]
    for node in booted:
        node.start()
    await world.until(
        lambda: all(node.is_ready for node in booted),
        within_s=within_s,
        what="every node's daemons are ready",
    )
    return nodes


async def _control_plane(world: World, network: Network) -> None:
    env = world.env("control plane")
    plane = ControlPlane(env, KUBECONFIG, _ETCD_ENDPOINTS, NO_ACCESS, asyncio.Event())
    await network.control_plane().run(plane, env.child)


def entry_of(number: int) -> UnderlayEntry:
    """How other nodes know a node."""
    ip = NODE_NETWORK.network + FIRST_NODE + number
    address = format_ip(ip)
    return UnderlayEntry(f"node-{number}", address, format_mac(mac_of(ip)), address, 8472, 8473)


class SimulatedNode:
    """One node; after ``crash`` it can be started again."""

    def __init__(
        self,
        world: World,
        segment: Segment,
        network: Network,
        root: Path,
        entry: UnderlayEntry,
        nodes: tuple[UnderlayEntry, ...],
        site: Prefix = NODE_NETWORK,
        *,
        direct: bool = False,
        api: SimulatedApi | None = None,
    ) -> None:
        # ``api.nodes`` has the names of all Nodes.
        self.api = api or SimulatedApi()
        self.name = entry.name
        self.host: SimHost = world.host(entry.name, entry.ip)
        self._world = world
        self._segment = segment
        self.entry = entry
        self._nodes = nodes
        self._direct = {node.ip for node in nodes} if direct else frozenset()
        self._boots = itertools.count()
        self._numbers = itertools.count()
        # Of the real device, as its next start finds it.
        self.mtu = MTU
        # The sandboxes of pods that run, by their IDs.
        self.pods: dict[str, Sandbox] = {}
        self._specs: dict[str, PodSpec] = {}
        self._config = _config(network, root, entry, nodes, site)
        # Whether requests to etcd and the API server are packets of this node, even if nothing is
        # wrong with its links to them.
        self.emulates_control = True
        self._broken: frozenset[str] = frozenset()

    def break_links(self, servers: frozenset[str]) -> None:
        """Set the servers whose links are degraded, by their addresses."""
        self._broken = servers
        if self.host.is_up:
            self.servers.close_direct()

    def add_node(self) -> SimulatedNode:
        """Append a node that the running nodes do not know yet; call its ``start``."""
        config, entry = self._config, entry_of(len(self._nodes))
        nodes, root = (*self._nodes, entry), config.root.parent
        network, site = config.pod_network, config.site
        node = type(self)(
            self._world, self._segment, network, root, entry, nodes, site, api=self.api
        )
        node._config = dataclasses.replace(node._config, joins_later=True)
        return node

    def start(self) -> None:
        """Boot the machine and run the network's daemons on it."""
        config = self._config
        self.api.nodes.add(self.name)
        (config.root / "tmp").mkdir(parents=True, exist_ok=True)
        env = self._env = self._world.env(self.name, next(self._boots))
        self.pods.clear()
        kernel = self.kernel = boot(config, env, self.mtu)
        self.sockets = StackNetwork(kernel.root, self._world.loop)
        self._segment.plug(self.host, kernel, config.ip)
        servers = self.servers = server_network(
            self.sockets, lambda ip: self.emulates_control or ip in self._broken
        )
        sockets = self.sockets
        if self._direct:
            sockets = DirectNetwork(kernel.root, self._world.loop, self.entry.ip, self._direct)
        etcd = EtcdClient(config.etcd_endpoints, rng=env.rng, network=servers)
        machine = Machine(
            config=config,
            env=env,
            kernel=kernel,
            nic=NIC,
            sockets=sockets,
            etcd=etcd,
            vxlan_source_ports=(0, 0),
            nodes_changed=lambda up, gone: self.network.peers_changed(up, gone),
            servers=servers,
            renew_pods=self._renew_pods,
        )
        self.network: NodeNetwork = config.pod_network.node(machine)
        self._not_ready = self._awaited_daemons()
        self.host.spawn(self._run(etcd), name="network")

    async def _run(self, etcd: EtcdClient) -> None:
        async with etcd:
            if not self._config.pod_network.discovers_nodes:
                others = [entry for entry in self._nodes if entry != self.entry]
                self.network.peers_changed(others, [])
            await self.network.run(self._daemon_env)

    def _awaited_daemons(self) -> set[str]:
        """The daemons that make the node ready."""
        return {*self.network.daemons}

    def _daemon_env(self, name: str) -> RoleEnv:
        return dataclasses.replace(
            self._env.child(name), on_ready=lambda _: self._not_ready.discard(name)
        )

    @property
    def is_ready(self) -> bool:
        """True when pods can be added."""
        return not self._not_ready and self.network.plugin.ready() is None

    async def kill(self) -> None:
        """Kill the node's programs: its connections are reset, then it sends nothing."""
        for name in self.kernel.netns_names():
            self.kernel.netns(name).sockets.reset_connections()
        if self._direct or not self.emulates_control:
            self._world.fabric.reset(self.host)
        self._segment.flush(self.host)
        await self.crash()

    async def crash(self) -> None:
        """Stop the node as a power failure does: it sends nothing more."""
        self._segment.unplug(self.host)
        await self.host.crash()

    async def add_pod(self) -> Sandbox:
        """Create a pod as the kubelet does; returns its sandbox, with ``ip`` and ``network``."""
        number = next(self._numbers)
        meta = {"uid": f"{self.name}-{number}", "namespace": "default", "name": f"pod-{number}"}
        sandbox_id = hashlib.sha256(meta["uid"].encode()).hexdigest()
        return await self._create(PodSpec.parse({"metadata": meta, "spec": {}}), sandbox_id)

    async def recover_pod(self, pod: Sandbox) -> Sandbox:
        """Recreate a pod after a crash, as the kubelet does; returns its new sandbox."""
        obj = {**self._specs.pop(pod.sandbox_id).obj, "status": {"podIP": pod.ip}}
        sandbox_id = hashlib.sha256(pod.sandbox_id.encode()).hexdigest()
        return await self._create(PodSpec.parse(obj), sandbox_id)

    async def delete_pod(self, pod: Sandbox) -> None:
        """Delete a pod, by its sandbox."""
        del self.pods[pod.sandbox_id]
        await delete_sandbox(pod, self.kernel, self.network.plugin)

    async def _create(self, spec: PodSpec, sandbox_id: str) -> Sandbox:
        config = self._config
        kubelet = KubeletConfig(self.name, self.entry.ip, "", config.kubeconfig, config.root)
        sandbox = await create_sandbox(
            spec, kubelet, self.kernel, self.network.plugin, self.sockets, sandbox_id
        )
        self.pods[sandbox_id] = sandbox
        self._specs[sandbox_id] = spec
        return sandbox

    def _renew_pods(self, sandbox_ids: Iterable[str]) -> None:
        """Replace sandboxes, as the kubelet does when their network is gone."""
        for sandbox_id in sandbox_ids:
            self.host.spawn(self._renew(sandbox_id), name="pod")

    async def _renew(self, sandbox_id: str) -> None:
        sandbox = self.pods.get(sandbox_id)
        if sandbox is not None:
            await self.delete_pod(sandbox)
            await self._create(self._specs.pop(sandbox_id), f"{sandbox_id}-again")

    @property
    def address(self) -> str:
        """The node's address."""
        return self.entry.ip

    async def run(self, *argv: str) -> str:
        """Run a command like ``podwire exec NODE -- …`` and return its output."""
        _, out, err = await self.execute(argv)
        return out + err

    async def execute(self, argv: Sequence[str]) -> tuple[int, str, str]:
        """The exit code and both outputs of a command."""
        out, err = Buffer(), Buffer()
        commands = self.network.commands
        shell = root_shell(
            self._config, self._env, self.kernel, self.sockets, commands, stdout=out, stderr=err
        )
        return await run_command(shell, argv), out.text, err.text


def _config(
    network: Network,
    root: Path,
    entry: UnderlayEntry,
    nodes: tuple[UnderlayEntry, ...],
    site: Prefix,
) -> NodeConfig:
    home = root / entry.name
    nic = Interface(NIC, entry.mac_bytes, MTU, (Address(entry.ip_number, site.length),), "nodes")
    machine = topology.Machine(entry.name, "node", (nic,), (site.host(1),))
    return NodeConfig(
        name=entry.name,
        topology=Topology((machine,), (topology.Segment("nodes", (site,)),)),
        host=entry.underlay,
        shared_host=False,
        vxlan_port=entry.vxlan_port,
        carrier_port=entry.carrier_port,
        kubelet_port=0,
        etcd_endpoints=_ETCD_ENDPOINTS,
        kubeconfig=KUBECONFIG,
        kubelet_cert=home,
        kubelet_key=home,
        kubelet_token="",
        root=home,
        control_socket=home / "node.sock",
        pod_network=network,
        nodes=nodes,
        cluster_dns=0,
        relays=(),
    )
