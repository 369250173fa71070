"""The supervisor's control methods that add, remove and restart nodes, and start the laptop."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Final, Protocol

from podwire.cluster.spec.names import LAPTOP
from podwire.cluster.spec.plan import MAX_ADDED, free_hosts, kubelet_hosts
from podwire.cluster.supervisor.component_state import ComponentState
from podwire.cluster.supervisor.laptop import introduce_to_laptop, plan_laptop
from podwire.cluster.supervisor.membership import (
    add_node,
    check_pod_range,
    delete_files,
    plan_with_node,
    release_node,
    remove_node,
    switch_network,
    until_forgotten,
    zygote_fields,
)
from podwire.cluster.supervisor.process_faults import (
    forget_node,
    give_back,
    introduce_nodes,
)
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import logging
    import random
    from pathlib import Path

    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.host.sockets.control import Call, Handler

# What a node needs to become ready.
SERVERS: Final = ("etcd", "controlplane")
# The time between SIGTERM and SIGKILL.
STOP_GRACE_S: Final = 3.0


class PlanOwner(Protocol):
    """What ``NodeChanges`` needs of a running cluster."""

    plan: ClusterPlan

    def node_sockets(self) -> list[Path]:
        """Return the control sockets of the machines that are ready."""


class NodeChanges(ABC):
    """Changes which nodes a cluster has; a subclass starts and stops them in its run mode."""

    def __init__(
        self,
        owner: PlanOwner,
        log: logging.Logger,
        transport: Connector = UNIX_SOCKETS,
        rng: random.Random | None = None,
    ) -> None:
        self._owner = owner
        self._transport = transport
        self._rng = rng
        self._log = log
        # Held while a node leaves, or the last two could leave together.
        self._removing = asyncio.Lock()
        self._leaving: set[asyncio.Task[str | None]] = set()
        self._restarting: set[asyncio.Task[None]] = set()
        # Unset while the other nodes forget a removed node, and its files are deleted.
        self._cleaned_up = asyncio.Event()
        self._cleaned_up.set()
        # The Kubernetes names of the nodes that were removed since the last addition.
        self._removed: set[str] = set()
        # The certificate was issued for the nodes that the cluster started with.
        self._certified = frozenset(kubelet_hosts(owner.plan))
        self.handlers: dict[str, Handler] = {
            SupervisorMethod.ADD_NODE: self.handle_addition,
            SupervisorMethod.REMOVE_NODE: self.handle_removal,
            SupervisorMethod.SWITCH_NETWORK: self.handle_switch,
        }

    @abstractmethod
    def _start(self, name: str) -> None:
        """Start the node that was just added to the plan."""

    @abstractmethod
    async def _until_started(self, name: str) -> None:
        """Wait until a new node is ready or lacks a server; raise PodwireError if it fails."""

    @abstractmethod
    async def _stop(self, name: str) -> None:
        """Have a node ``give_back`` its addresses, if it responds, and stop it permanently."""

    @abstractmethod
    def _drop(self, name: str) -> None:
        """Forget the stopped node that was just removed from the plan, and its fault."""

    @abstractmethod
    def _outdate(self) -> None:
        """Note that the machines run with a pod network that the plan no longer has."""

    @abstractmethod
    async def _restart(self, name: str) -> None:
        """Restart an outdated machine, unless it has a fault; healing then restarts it."""

    def _check_up(self) -> None:
        """Raise UsageError if the cluster can receive calls before it has started, and has not."""
        return

    async def _delete_files(self, root: Path, volumes: list[str]) -> None:
        delete_files(root, volumes)

    def _unplanned(self) -> list[NodePlan]:
        """Return the machines that run although the plan does not have them."""
        return []

    async def handle_addition(self, call: Call) -> str:
        """Start one more node; returns its name when it is ready.  Empty parameters are chosen.

        While a fault stops a server, the node is only started.  ``following`` names the nodes that
        the caller will add next: if one of them would be rejected, this one is not added.
        """
        self._check_up()
        owner = self._owner
        if call.param("machine", str, None) is not None:
            raise UsageError("--machine: this cluster was started without --listen")
        # A node of the same name may be leaving, whose files are about to be deleted.
        await self._cleaned_up.wait()
        if removed := sorted(self._removed):
            # A late cleanup would delete the keys of a new node of the same name.
            await until_forgotten(owner.plan, removed, self._rng)
            self._removed.difference_update(removed)
        wanted, ip = call.param("node", str), call.param("ip", str)
        following = [(str(name), "") for name in call.param("following", list, [])]
        rack = call.param("rack", str, "")
        overcommit = call.param("overcommit", bool, False)
        planned = self._check_additions([(wanted, ip), *following], rack)
        check_pod_range(planned, overcommit=overcommit)
        plan = add_node(owner.plan, wanted, ip, rack, overcommit=overcommit)
        name = plan.nodes[-1].spec.name
        owner.plan = plan
        self._log.info("%s joins", name)
        self._start(name)
        if plan.spec.network.discovers_nodes:
            machines = (*plan.nodes[:-1], *self._unplanned())
            # On a shared host, nodes cannot infer the ports of a new peer either.
            others = (
                each.spec.name for each in machines if each.shared_host or not each.spec.has_kubelet
            )
            await introduce_nodes(map(plan.socket, others), plan.nodes[-1:], self._transport)
        await self._until_started(name)
        # A removal notifies only the nodes that are ready, and this one started with the old plan.
        remaining = {each.spec.name for each in owner.plan.nodes}
        for removed_node in (each for each in plan.nodes if each.spec.name not in remaining):
            await forget_node([plan.socket(name)], removed_node, self._transport)
        return name

    def _check_additions(self, additions: list[tuple[str, str]], rack: str = "") -> ClusterPlan:
        """Return the plan with nodes of these names and addresses; raises UsageError."""
        plan = self._owner.plan
        for name, ip in additions:
            if any(name == other.spec.name for other in self._unplanned()):
                raise UsageError(f"this cluster already has a {name}; choose another name")
            if free_hosts(plan, 1)[0] not in self._certified:
                raise UsageError(
                    f"a running cluster can grow by at most {MAX_ADDED} nodes, because the "
                    f"kubelets' certificate lists their addresses; '{suggest('stop')}' and "
                    f"'{suggest('start')}' renew it"
                )
            plan = plan_with_node(plan, name, ip, rack)
            for other in (each.spec for each in self._unplanned()):
                if other.ip in plan.nodes[-1].spec.addresses:
                    raise UsageError(
                        f"ip: {format_ip(other.ip)} is the address of the {other.name}"
                    )
        return plan

    async def handle_removal(self, call: Call) -> str | None:
        """Stop and remove a node, even if the caller does not wait; return a warning or None."""
        name = call.param("node", str)
        volumes = [str(path) for path in call.param("volumes", list, [])]
        leaving = asyncio.create_task(self._leave(name, volumes), name=f"{name}.leaves")
        self._leaving.add(leaving)
        leaving.add_done_callback(self._leaving.discard)
        await asyncio.wait((leaving,))
        return leaving.result()

    async def handle_switch(self, call: Call) -> None:
        """Begin to restart all machines with another pod network."""
        self._check_up()
        owner, network = self._owner, call.param("network", str)
        if network == owner.plan.spec.network.name:
            return
        owner.plan = switch_network(owner.plan, network)
        self._log.info("%s was installed; restarting the nodes", network)
        self._outdate()
        for name in (each.spec.name for each in owner.plan.nodes):
            restarting = asyncio.create_task(self._restart(name), name=f"{name}.restarts")
            self._restarting.add(restarting)
            restarting.add_done_callback(self._restarting.discard)

    async def _leave(self, name: str, volumes: list[str]) -> str | None:
        owner = self._owner
        async with self._removing:
            names = {node.name for node in owner.plan.spec.nodes}
            nodes = {n.spec.name: n for n in owner.plan.nodes if n.spec.name in names}
            if name not in nodes:
                raise UsageError(f"unknown node {name!r} (available: {', '.join(nodes)})")
            remove_node(owner.plan, name)  # raises for the last node
            self._log.info("%s leaves", name)
            await self._stop(name)
            # While the plan still has the node, no new one can take its address and its subnet.
            if warning := await release_node(owner.plan, nodes[name], self._rng):
                self._log.warning("%s", warning)
            owner.plan = remove_node(owner.plan, name)  # others may have joined since
            self._removed.add(owner.plan.spec.node_name(nodes[name].spec))
            self._drop(name)
            self._cleaned_up.clear()
            try:
                await forget_node(owner.node_sockets(), nodes[name], self._transport)
                await self._delete_files(owner.plan.node_root(name), volumes)
            finally:
                self._cleaned_up.set()
            return warning


class ProcessChanges(NodeChanges):
    """Changes which processes a supervisor has."""

    def __init__(self, supervisor: Supervisor, log: logging.Logger) -> None:
        super().__init__(supervisor, log)
        self._supervisor = supervisor
        self.handlers.update({SupervisorMethod.LAPTOP: self._start_laptop})

    def _check_up(self) -> None:
        if not self._supervisor.was_up:
            raise UsageError(f"cluster {self._supervisor.plan.spec.name!r} is still starting")

    def _start(self, name: str) -> None:
        state = self._supervisor.components[name] = ComponentState(name)
        self._supervisor.spawn(state)

    async def _until_started(self, name: str) -> None:
        if (state := self._supervisor.components.get(name)) is not None:
            await self._supervisor.until_started(state, SERVERS)

    async def _stop(self, name: str) -> None:
        supervisor = self._supervisor
        state = supervisor.components[name]
        state.is_leaving = True
        state.end_slowness()
        supervisor.cancel_restart(name)
        supervisor.topology.update()
        if state.pid and not state.fault:
            await give_back(supervisor.plan.socket(name))
        await supervisor.end_processes([state])

    def _drop(self, name: str) -> None:
        del self._supervisor.components[name]
        self._supervisor.topology.update()

    def _outdate(self) -> None:
        supervisor = self._supervisor
        for node in supervisor.plan.nodes:
            supervisor.components[node.spec.name].is_outdated = True

    async def _restart(self, name: str) -> None:
        if (state := self._supervisor.components.get(name)) is not None:
            await self._supervisor.restart_outdated(state)

    async def _delete_files(self, root: Path, volumes: list[str]) -> None:
        await asyncio.to_thread(delete_files, root, volumes)

    def _unplanned(self) -> list[NodePlan]:
        laptop = self._supervisor.laptop
        return [] if laptop is None else [laptop]

    async def _start_laptop(self, call: Call) -> str:
        """Start the laptop if it does not run yet; returns its control socket."""
        self._check_up()
        supervisor = self._supervisor
        if LAPTOP not in supervisor.components:
            supervisor.laptop = plan_laptop(supervisor.plan)
            fields = zygote_fields(supervisor.laptop)
            supervisor.plan.node_root(LAPTOP).mkdir(parents=True, exist_ok=True)
            state = supervisor.components[LAPTOP] = ComponentState(LAPTOP, node=fields)
            supervisor.spawn(state)
        await supervisor.until_started(supervisor.components[LAPTOP])
        await introduce_to_laptop(supervisor.plan)
        return str(supervisor.plan.socket(LAPTOP))
