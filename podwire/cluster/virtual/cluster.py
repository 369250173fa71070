"""Runs a whole cluster in virtual time, as the supervisor does with processes.

    async def scenario(world: World) -> None:
        cluster = await VirtualCluster.start(world, load_spec(text), tmp_path)
        ...  # five minutes pass in a second

    simulate(scenario)

etcd, the control plane and the nodes are the components of ``podwire up``, configured by the same
code from a plan.  Each runs on a simulated host.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.inside import InsideAccess
from podwire.agents.apiserver.journal.core.log import Journal
from podwire.agents.controllers.table import CONTROLLERS
from podwire.cluster.client.status import check_api_server
from podwire.cluster.client.topology import follow
from podwire.cluster.components.control_plane_process import (
    PRIVATE,
    ask_supervisor,
    controlplane_config,
    kubeconfig,
)
from podwire.cluster.components.controlplane import run_controlplane
from podwire.cluster.components.nodes import node_configs
from podwire.cluster.faults.injector import Injector
from podwire.cluster.state.credentials import ADMIN
from podwire.cluster.supervisor.component_state import ComponentState
from podwire.cluster.supervisor.startup import START_TIMEOUT_S, has_barrier
from podwire.cluster.supervisor.status_document import status_document
from podwire.cluster.virtual.faults import HostFaults
from podwire.cluster.virtual.hosts import (
    Component,
    NodeHost,
    SharedInfrastructure,
    check_started,
    etcd_host,
)
from podwire.cluster.virtual.plan import seeded_credentials, simulated_plan
from podwire.cluster.virtual.supervisor import VirtualSupervisor
from podwire.cluster.virtual.unsupported import check_supported
from podwire.emulator.base.cpython.collector import COLLECTOR, LARGE_CLUSTER_NODES
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.warning_filters import cluster_filters
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.virtual.node_changes import HostChanges
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.events import Event
    from podwire.emulator.net.sim.world import World

START_WITHIN_S: Final = 60.0


class VirtualCluster:
    """A cluster in a simulated world; it stops with the world at the latest."""

    def __init__(
        self,
        world: World,
        spec: ClusterSpec,
        directory: Path,
        controllers: tuple[str, ...] = CONTROLLERS,
    ) -> None:
        """Create the hosts and credentials; raise UsageError for unsupported settings."""
        check_supported(spec)
        self.world = world
        self._controllers = controllers
        self.first_plan = plan = simulated_plan(spec, directory)
        # Replaced when a node is added or removed.
        self.plan: ClusterPlan = plan
        self.credentials = seeded_credentials(world, plan)
        self.admin = kubeconfig(plan, self.credentials, ADMIN)
        self._site = site = SharedInfrastructure(world)
        # Connects ``NodeClient``s to the ``control`` addresses in ``status``.
        self.control = site.control
        # Replaced by each start of the control plane.
        self._inside = InsideAccess()
        # It outlives a crash of the control plane; a file would be shared with forked copies.
        self._journal = Journal()
        self.servers = {
            "etcd": etcd_host(site, plan),
            "controlplane": Component(site, "controlplane", self._run_control_plane, plan.api_host),
        }
        self.nodes = [NodeHost(site, config) for config in node_configs(plan, self.credentials)]
        self.components = {**self.servers, **{node.name: node for node in self.nodes}}
        self._changes: HostChanges | None = None
        self.fault_store = site.faults
        self.failed = HostFaults(
            world.fabric, self.components, functools.partial(until_ready, world)
        )
        self._supervisor = VirtualSupervisor(
            site, lambda: self.plan, self.components, self.failed.active, self._node_changes
        )
        self.failed.on_change = self._supervisor.topology.update

    @classmethod
    async def start(
        cls,
        world: World,
        spec: ClusterSpec,
        directory: Path,
        controllers: tuple[str, ...] = CONTROLLERS,
        *,
        has_shortcut: bool = True,
    ) -> VirtualCluster:
        """Start a cluster with its files in ``directory``, and return it when it is ready."""
        if len(spec.nodes) >= LARGE_CLUSTER_NODES:
            world.loop.collect_less_often()
        with COLLECTOR.starting_cluster(), cluster_filters():
            cluster = cls(world, spec, directory, controllers)
            cluster._site.has_shortcut = has_shortcut
            try:
                await cluster._start_components()
            except BaseException:
                await cluster.stop()
                cluster.leave_world()
                raise
        return cluster

    async def _start_components(self) -> None:
        await self._supervisor.start()
        for server in self.servers.values():
            server.start()
            await until_ready(self.world, [server])
        gathers = self.plan.spec.network.gathers_in_virtual_time and has_barrier(self.plan)
        for node in self.nodes:
            node.start(gathers=gathers)
        await until_ready(self.world, self.nodes)
        if gathers:
            await self._end_barrier()
        if self.plan.topology.is_routed:
            await self._until_converged()

    async def _end_barrier(self) -> None:
        """Let the nodes discover their peers, and wait until they have connected."""
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                for method in (NodeClient.all_are_there, NodeClient.until_connected):
                    for node in self.nodes:
                        async with NodeClient(self.plan.socket(node.name), self.control) as client:
                            await method(client)
        except TimeoutError:
            text = f"not ready within {START_TIMEOUT_S:.0f} s: {node.name} has not joined its peers"
            raise PodwireError(text) from None

    async def _until_converged(self) -> None:
        from podwire.cluster.supervisor.convergence import until_converged

        plan = self.plan
        await until_converged(
            plan.topology, lambda name: NodeClient(plan.socket(name), self.control)
        )

    async def _run_control_plane(self, env: RoleEnv) -> None:
        plan = self.first_plan.with_network(self.plan.spec.network.name)
        switch_nodes = functools.partial(ask_supervisor, self.supervisor_client)
        config = controlplane_config(plan, self.credentials, switch_nodes=switch_nodes)
        apiserver = dataclasses.replace(
            config.apiserver,
            has_threads=False,
            topology_events=self._events,
            open_journal=lambda: self._journal,
        )
        listener: Any = env.guard.listen(plan.api_host, plan.api_port, "the API server")
        # Pods and the nodes' kubectl use TLS; see ``SimulatedPlan.server`` for the components.
        listener.accepts_plaintext = True
        local = env.guard.listen_unix(str(plan.api_socket), PRIVATE).socket
        self._inside = InsideAccess()
        config = dataclasses.replace(
            config, apiserver=apiserver, controller_names=self._controllers
        )
        await run_controlplane(config, env, listener, local, self._inside)

    def _events(self) -> AsyncGenerator[Event]:
        return follow(self.supervisor_client())

    def supervisor_client(self) -> SupervisorClient:
        """Return a client that can follow the topology, and add and remove nodes."""
        return SupervisorClient(self._supervisor.address, self.control)

    def _node_changes(self) -> HostChanges:
        from podwire.cluster.virtual.node_changes import HostChanges

        self._changes = self._changes or HostChanges(self, self._site)
        return self._changes

    def node_sockets(self) -> list[Path]:
        """Return the control addresses of the machines that are ready."""
        return [self.plan.socket(node.name) for node in self.nodes if node.is_ready]

    def make_client(self) -> RestClient:
        """Return an administrator's client of the API server, on a separate host."""
        return RestClient(self.admin, rng=self.world.rng("client"))

    def api_server(self) -> InsideAccess:
        """Return the direct access to the API server that started last."""
        return self._inside

    def make_inside_client(self) -> RestClient:
        """Return an administrator's client that calls the running API server without HTTP.

        Its lists contain the server's own objects, which the caller must not modify.
        """
        return self._inside.client(self.admin, rng=self.world.rng("client"))

    def status(self) -> ClusterStatus:
        """Return the supervisor's status document."""
        failed = self.failed.active
        states = {
            name: ComponentState(name, ready=each.is_ready, injected=failed.get(name))
            for name, each in self.components.items()
        }
        topology = self._supervisor.topology.current()
        status = status_document(self.plan, states, topology, None, is_up=True)
        return self._supervisor.topology.fault_times.add_to(status)

    def injector(self, api: RestClient) -> Injector:
        """Return the fault injector, for the cluster as it is now.

        It reads names from the API server's memory, so that a fault takes no time to begin.
        """

        async def list_objects(resource: Resource) -> Sequence[Mapping[str, Any]]:
            check_api_server(status)
            if not self.servers["controlplane"].is_ready:
                return (await api.list(resource)).items
            return (await self._inside.client(self.admin, rng=api.rng).list(resource)).items

        status = self.status()
        return Injector(status, self.fault_store, self.failed, list_objects)

    async def stop(self) -> None:
        """Power off all hosts."""
        await self._supervisor.close()
        if self._changes is not None:
            await self._changes.close()
        for component in reversed(self.components.values()):
            await component.crash()

    def leave_world(self) -> None:
        """Remove the stopped hosts and their faults, so that another cluster can start."""
        self.failed.close()
        for component in self.components.values():
            self.world.fabric.remove(component.host)


async def until_ready(world: World, components: Collection[Component]) -> None:
    """Wait until components are ready; raise PodwireError if one fails or takes too long."""
    try:
        await world.until(
            lambda: (
                all(each.is_ready or each.is_leaving for each in components)
                or any(each.error for each in components)
            ),
            within_s=START_WITHIN_S,
            what="the components are ready",
        )
    except AssertionError as error:
        late = ", ".join(each.name for each in components if not each.is_ready)
        raise PodwireError(f"not ready: {late}; {error}") from None
    check_started(components)
