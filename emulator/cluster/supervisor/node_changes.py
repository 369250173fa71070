"""The supervisor's control methods that add and remove nodes and start the laptop."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.names import LAPTOP
from podwire.emulator.cluster.spec.plan import MAX_ADDED, free_hosts, kubelet_hosts
from podwire.emulator.cluster.supervisor.component_state import ComponentState
from podwire.emulator.cluster.supervisor.laptop import introduce_to_laptop, plan_laptop
from podwire.emulator.cluster.supervisor.membership import (
    add_node,
    delete_files,
    plan_with_node,
    release_node,
    remove_node,
    until_forgotten,
    zygote_fields,
)
from podwire.emulator.cluster.supervisor.process_faults import (
    forget_node,
    give_back,
    introduce_nodes,
)
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import logging

    from podwire.emulator.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.sockets.control import Call, Handler

# What a node needs to become ready.
SERVERS: Final = ("etcd", "controlplane")


class NodeChanges:
    """Changes which machines one supervisor has."""

    def __init__(self, supervisor: Supervisor, log: logging.Logger) -> None:
        self._supervisor = supervisor
        self._log = log
        # Held while a node leaves, or the last two could leave together.
        self._removing = asyncio.Lock()
        self._leaving: set[asyncio.Task[str | None]] = set()
        # The Kubernetes names of the nodes that were removed since the last addition.
        self._removed: set[str] = set()
        # The certificate was issued for the nodes that the cluster started with.
        self._certified = frozenset(kubelet_hosts(supervisor.plan))
        self.handlers: dict[str, Handler] = {
            SupervisorMethod.ADD_NODE: self._add_node,
            SupervisorMethod.REMOVE_NODE: self._remove_node,
            SupervisorMethod.LAPTOP: self._start_laptop,
        }

    def _check_up(self) -> None:
        if not self._supervisor.was_up:
            raise UsageError(f"cluster {self._supervisor.plan.spec.name!r} is still starting")

    async def _add_node(self, call: Call) -> str:
        """Start one more node; returns its name when it is ready.  Empty parameters are chosen.

        While a server that it needs is at fault, it is only started.  ``following`` names the nodes
        that the caller will add next: if one of them would be rejected, this one is not added.
        """
        self._check_up()
        supervisor = self._supervisor
        if call.param("machine", str, None) is not None:
            raise UsageError("--machine: this cluster was started without --listen")
        if removed := [*self._removed]:
            # A late cleanup would delete the keys of a new node of the same name.
            await until_forgotten(supervisor.plan, removed)
            self._removed.difference_update(removed)
        wanted, ip = call.param("node", str), call.param("ip", str)
        following = [(str(name), "") for name in call.param("following", list, [])]
        rack = call.param("rack", str, "")
        self._check_additions([(wanted, ip), *following], rack)
        plan = add_node(supervisor.plan, wanted, ip, rack)
        name = plan.nodes[-1].spec.name
        supervisor.plan = plan
        state = supervisor.components[name] = ComponentState(name)
        self._log.info("%s joins", name)
        supervisor.spawn(state)
        if plan.spec.network.discovers_nodes:
            machines = filter(None, (*plan.nodes, supervisor.laptop))
            others = (each.spec.name for each in machines if not each.spec.has_kubelet)
            await introduce_nodes(map(plan.socket, others), plan.nodes[-1:])
        await supervisor.until_started(state, SERVERS)
        return name

    def _check_additions(self, additions: list[tuple[str, str]], rack: str = "") -> None:
        """Raise UsageError unless nodes with these names and addresses can all be added."""
        plan = self._supervisor.plan
        for name, ip in additions:
            if name == LAPTOP in self._supervisor.components:
                raise UsageError(f"this cluster already has a {LAPTOP}; choose another name")
            if free_hosts(plan, 1)[0] not in self._certified:
                raise UsageError(
                    f"a running cluster can grow by at most {MAX_ADDED} nodes, because the "
                    f"kubelets' certificate lists their addresses; '{suggest('stop')}' and "
                    f"'{suggest('start')}' renew it"
                )
            plan = plan_with_node(plan, name, ip, rack)
            laptop = self._supervisor.laptop
            if laptop is not None and laptop.spec.ip in plan.nodes[-1].spec.addresses:
                raise UsageError(f"ip: {format_ip(laptop.spec.ip)} is the address of the {LAPTOP}")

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

    async def _remove_node(self, call: Call) -> str | None:
        """Stop and remove a node, even if the caller does not wait; return a warning or None."""
        name = call.param("node", str)
        volumes = [str(path) for path in call.param("volumes", list, [])]
        leaving = asyncio.create_task(self._leave(name, volumes), name=f"{name}.leaves")
        self._leaving.add(leaving)
        leaving.add_done_callback(self._leaving.discard)
        await asyncio.wait((leaving,))
        return leaving.result()

    async def _leave(self, name: str, volumes: list[str]) -> str | None:
        supervisor = self._supervisor
        async with self._removing:
            names = {node.name for node in supervisor.plan.spec.nodes}
            nodes = {n.spec.name: n for n in supervisor.plan.nodes if n.spec.name in names}
            if name not in nodes:
                raise UsageError(f"unknown node {name!r} (available: {', '.join(nodes)})")
            remove_node(supervisor.plan, name)  # raises for the last node
            state = supervisor.components[name]
            state.is_leaving = True
            state.end_slowness()
            supervisor.cancel_restart(name)
            supervisor.topology.update()
            self._log.info("%s leaves", name)
            if state.pid and not state.fault:
                await give_back(supervisor.plan.socket(name))
            await supervisor.end_processes([state])
            # While the plan still has the node, no new one can take its address and its subnet.
            if warning := await release_node(supervisor.plan, nodes[name]):
                self._log.warning("%s", warning)
            supervisor.plan = remove_node(supervisor.plan, name)  # others may have joined since
            self._removed.add(supervisor.plan.spec.node_name(nodes[name].spec))
            del supervisor.components[name]
            supervisor.topology.update()
            await forget_node(supervisor.node_sockets(), nodes[name])
            await asyncio.to_thread(delete_files, supervisor.plan.node_root(name), volumes)
            return warning
