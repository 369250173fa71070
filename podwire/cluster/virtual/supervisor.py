"""Publishes a virtual cluster's topology, with the same control methods as a real supervisor."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.node_base.core.fault_state import FaultState
from podwire.cluster.supervisor.fault_times import FaultTimes
from podwire.cluster.supervisor.live_topology import LiveTopology, with_state
from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.host.sockets.control import ControlServer
from podwire.emulator.net.topology import ActiveFault

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.node_changes import NodeChanges
    from podwire.cluster.virtual.hosts import Component, SharedInfrastructure
    from podwire.emulator.host.sockets.control import Call, Handler
    from podwire.emulator.net.faults import Fault, ProcessFault
    from podwire.emulator.net.topology import State, Topology


class VirtualSupervisor:
    """Observes the components and the faults; ``failed`` has the faults of whole machines."""

    def __init__(
        self,
        site: SharedInfrastructure,
        plan: Callable[[], ClusterPlan],
        components: Mapping[str, Component],
        failed: Mapping[str, ProcessFault],
        node_changes: Callable[[], NodeChanges],
    ) -> None:
        self.address = str(plan().socket("supervisor"))
        self.topology = LiveTopology(self._observe, FaultTimes(self._active, site.world.clock.time))
        self._site, self._plan = site, plan
        self._node_changes = node_changes
        self._components, self._failed = components, failed
        self._faults = FaultState()
        handlers: dict[str, Handler] = {
            SupervisorMethod.TOPOLOGY_EVENTS: self.topology.serve,
            SupervisorMethod.SET_FLOATING: self.topology.set_floating,
            SupervisorMethod.SET_FAULTS: self._set_faults,
            SupervisorMethod.ADD_NODE: self._add_node,
            SupervisorMethod.REMOVE_NODE: self._remove_node,
            SupervisorMethod.SWITCH_NETWORK: self._switch_network,
        }
        self._server = ControlServer(handlers, site.world.env("supervisor").log)
        site.on_change = self.topology.update
        site.faults.addresses.append(self.address)

    async def start(self) -> None:
        await self._server.listen(self.address, self._site.control)

    async def close(self) -> None:
        """End the readers' streams."""
        await self._server.close()

    async def _add_node(self, call: Call) -> str:
        return await self._node_changes().handle_addition(call)

    async def _remove_node(self, call: Call) -> str | None:
        return await self._node_changes().handle_removal(call)

    async def _switch_network(self, call: Call) -> None:
        await self._node_changes().handle_switch(call)

    async def _set_faults(self, call: Call) -> list[Any]:
        self._faults.observe(call.param("message", dict))
        self.topology.update()
        return []

    def _active(self) -> list[Fault]:
        return [*self._faults.faults, *self._failed.values()]

    def _observe(self) -> Topology:
        states: dict[str, State] = {
            name: "starting" if each.error is None else "crashed"
            for name, each in self._components.items()
            if not (each.is_ready and each.host.is_up)
        }
        states |= {name: "stopping" for name, each in self._components.items() if each.is_leaving}
        faults = (*self._faults.active(), *map(ActiveFault, self._failed.values()))
        return with_state(self._plan().topology, states, faults)
