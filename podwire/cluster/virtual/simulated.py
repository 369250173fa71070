"""Runs the nodes of a pod network in one process and in virtual time, for tests::

    async def scenario(world: World) -> None:
        one, two = await start_nodes(world, network, tmp_path, count=2)
        here, there = await one.add_pod(), await two.add_pod()
        assert await here.network.ping(there.ip)

    simulate(scenario)

These are the nodes of every cluster, without a kubelet and kube-proxy: the caller creates their
pods.  The API server is a stub with few objects (``SimulatedApi``).  ``world.fabric`` sets loss,
latency and partitions between the nodes' ``host``s.
"""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib
import itertools
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.config import KubeletConfig
from podwire.agents.kubelet.core.spec import PodSpec
from podwire.agents.kubelet.sandbox import create_sandbox, delete_sandbox
from podwire.agents.pod_network import ControlPlane
from podwire.cluster.components.control_plane_process import kubeconfig
from podwire.cluster.components.nodes import node_config, node_configs, nodes_of
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.node_spec import NodeSpec
from podwire.cluster.state.credentials import CONTROLLERS
from podwire.cluster.virtual.hosts import (
    Component,
    NodeHost,
    SharedInfrastructure,
    etcd_host,
)
from podwire.cluster.virtual.plan import seeded_credentials, simulated_plan
from podwire.cluster.virtual.simulated_servers import SimulatedApi
from podwire.emulator.base.cpython.collector import COLLECTOR, LARGE_CLUSTER_NODES
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from pathlib import Path

    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Network, NodeNetwork
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.state.credentials import Credentials
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.emulator.net.sim.world import World
    from podwire.emulator.net.stack.kernel import Kernel

NODE_NETWORK: Final = Prefix.parse("172.17.4.0/24")
# For more nodes than fit there.
LARGE_NODE_NETWORK: Final = Prefix.parse("172.17.0.0/16")
FIRST_NODE: Final = NODE_NETWORK.host(201)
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
    racks: int = 0,
    within_s: float = READY_WITHIN_S,
) -> list[SimulatedNode]:
    """Boot nodes and return when their daemons are ready; their files are under ``root``.

    ``etcd`` adds an etcd server, and the network's part of the control plane.  The last ``later``
    nodes are not booted: call their ``start``.  With ``direct`` the daemons' packets to other nodes
    bypass the emulated kernel (``sim.direct``), for clusters of hundreds.  With ``racks``, the
    routers run too, but are not returned.
    """
    subnet = NODE_NETWORK if FIRST_NODE + count in NODE_NETWORK else LARGE_NODE_NETWORK
    spec = dataclasses.replace(
        load_spec(None, control_traffic="emulated"),
        network=network,
        node_network=subnet,
        gateway=subnet.host(1),
        nodes=tuple(_node_spec(number, subnet) for number in range(count)),
    )
    if racks:
        routed = load_spec(None, nodes=count, racks=racks, control_traffic="emulated")
        spec = dataclasses.replace(routed, network=network)
    plan = simulated_plan(spec, root)
    credentials, api = seeded_credentials(world, plan), SimulatedApi()
    site = SharedInfrastructure(
        world, {format_ip(node.ip) for node in spec.nodes} if direct else ()
    )

    async def run_control_plane(env: RoleEnv) -> None:
        await api.listen(plan.api_host, plan.api_port)
        if etcd:
            access = kubeconfig(plan, credentials, CONTROLLERS)
            # The stub never reports that it is serving: controllers would find no objects.
            plane = ControlPlane(
                env, access, plan.etcd_endpoints, spec.etcd_access, asyncio.Event()
            )
            await network.control_plane().run(plane, env.child)
        await asyncio.Event().wait()

    servers = [etcd_host(site, plan)] if etcd else []
    for server in (*servers, Component(site, "controlplane", run_control_plane, plan.api_host)):
        # Requests are packets of the nodes before the boundary stack relays them, and are counted
        # there.
        server.host.is_metered = False
        server.start()
    configs = node_configs(plan, credentials)
    nodes = [SimulatedNode(site, config, plan, credentials, api) for config in configs[:count]]
    routers = [NodeHost(site, config) for config in configs[count:]]
    booted = nodes[: count - later]
    machines: list[NodeHost | SimulatedNode] = [*routers, *booted]
    if count >= LARGE_CLUSTER_NODES:
        world.loop.collect_less_often()
    with COLLECTOR.starting_cluster():
        for machine in machines:
            machine.start()
        await world.until(
            lambda: all(machine.is_ready for machine in machines),
            within_s=within_s,
            what="every node's daemons are ready",
        )
    return nodes


def _node_spec(number: int, subnet: Prefix) -> NodeSpec:
    return NodeSpec(f"node-{number}", FIRST_NODE + number, subnet, subnet.host(1))


class SimulatedNode:
    """One node, whose pods the caller creates; after ``crash`` it can be started again."""

    def __init__(
        self,
        site: SharedInfrastructure,
        config: NodeConfig,
        plan: ClusterPlan,
        credentials: Credentials,
        api: SimulatedApi,
    ) -> None:
        self.site, self.plan, self._credentials = site, plan, credentials
        config = dataclasses.replace(
            config, runs_kubernetes=False, root=plan.directory / config.name
        )
        self._machine = NodeHost(site, config)
        self.name = config.name
        self.address = self._machine.address
        self.host = self._machine.host
        # ``api.nodes`` has the names of all Nodes.
        self.api = api
        # Of the link transport; a change applies at the next start.
        self.mtu = self._machine.mtu
        # The sandboxes of the running pods, by their IDs.
        self.pods: dict[str, Sandbox] = {}
        self._specs: dict[str, PodSpec] = {}
        self._numbers = itertools.count()
        # Such nodes are never removed.
        self.is_leaving = False

    @property
    def entry(self) -> UnderlayEntry:
        """The addresses by which other nodes know this one."""
        return next(each for each in self._machine.config.nodes if each.name == self.name)

    @property
    def kernel(self) -> Kernel:
        return self._machine.node.kernel

    @property
    def sockets(self) -> StackNetwork:
        """The sockets of the node's root namespace."""
        return self._machine.node.uplink.network

    @property
    def servers(self) -> ServerNetwork:
        """The network for clients of the API server and etcd."""
        return self._machine.node.uplink.servers

    @property
    def network(self) -> NodeNetwork:
        """The node's part of the pod network; it exists once the node has booted."""
        pods = self._machine.node.services.pods
        assert pods is not None, f"{self.name} has not booted yet"
        return pods

    @property
    def is_ready(self) -> bool:
        """True when pods can be added."""
        return self._machine.is_ready and self.network.plugin.ready() is None

    def add_node(self) -> SimulatedNode:
        """Append a node that the running nodes do not know yet; call its ``start``."""
        spec = self.plan.spec
        nodes = (*spec.nodes, _node_spec(len(spec.nodes), spec.node_network))
        plan = simulated_plan(dataclasses.replace(spec, nodes=nodes), self.plan.directory)
        config = node_config(plan, plan.nodes[-1], self._credentials, nodes_of(plan))
        config = dataclasses.replace(config, joins_later=True)
        return SimulatedNode(self.site, config, plan, self._credentials, self.api)

    def start(self) -> None:
        """Boot the machine and run the network's daemons on it."""
        self.api.nodes.add(self.name)
        self.pods.clear()
        self._machine.mtu = self.mtu
        self._machine.start()
        self._machine.node.services.renew_pods = self._renew_pods
        self._machine.node.services.faults.sandboxes = self.pods

    async def kill(self) -> None:
        """Kill the node's programs: its connections are reset, then it sends nothing."""
        await self._machine.kill()

    async def crash(self) -> None:
        """Stop the node as a power failure does: it sends nothing more."""
        await self._machine.crash()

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
        self._machine.node.services.faults.pods_changed()
        await delete_sandbox(pod, self.kernel, self.network.plugin)

    async def _create(self, spec: PodSpec, sandbox_id: str) -> Sandbox:
        config = self._machine.config
        kubelet = KubeletConfig(self.name, self.address, "", config.kubeconfig, config.root)
        sandbox = await create_sandbox(
            spec, kubelet, self.kernel, self.network.plugin, self.sockets, sandbox_id
        )
        self.pods[sandbox_id] = sandbox
        self._specs[sandbox_id] = spec
        await self._machine.node.services.faults.until_announced()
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

    async def run(self, *argv: str) -> str:
        """Run a command like ``podwire exec NODE -- …`` and return its output."""
        _, out, err = await self.execute(argv)
        return out + err

    async def execute(self, argv: Sequence[str]) -> tuple[int, str, str]:
        """Run a command and return its exit code, standard output and standard error."""
        out, err = Buffer(), Buffer()
        shell = self._machine.node.shell(stdout=out, stderr=err)
        return await run_command(shell, argv), out.text, err.text
