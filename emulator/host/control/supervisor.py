"""The typed client of a supervisor's control methods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, cast

from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.host.control.client import TypedClient
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping, Sequence

    from podwire.emulator.host.control.node_messages import FaultMessage, PodReport
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net import events


class SupervisorClient(TypedClient):
    """A connection to a cluster's supervisor, with one method for each ``SupervisorMethod``."""

    async def status(self) -> ClusterStatus:
        """Return the document that ``podwire status -o json`` prints."""
        return cast("ClusterStatus", await self._call(SupervisorMethod.STATUS))

    async def down(self) -> None:
        """Begin to stop the cluster and to delete its state."""
        await self._call(SupervisorMethod.DOWN)

    async def stop(self) -> None:
        """Begin to stop the cluster, keeping its state."""
        await self._call(SupervisorMethod.STOP)

    async def restart(self, role: str) -> int:
        """Kill a component's process, which is then restarted; return the old PID."""
        return cast("int", await self._call(SupervisorMethod.RESTART, role=role))

    async def topology_events(self, after: int | None) -> tuple[int, list[events.Event]]:
        """Wait for the events after a version (None: a snapshot); return the new one with them."""
        from podwire.emulator.net import events  # few callers need it

        found = await self._call(SupervisorMethod.TOPOLOGY_EVENTS, after=after)
        return found["version"], [*map(events.from_json, found["events"])]

    async def set_floating(self, machine: str, addresses: Sequence[int]) -> None:
        """Report all LoadBalancer addresses for which a machine answers ARP."""
        texts = [*map(format_ip, addresses)]
        await self._call(SupervisorMethod.SET_FLOATING, machine=machine, addresses=texts)

    # Membership

    async def add_node(
        self,
        node: str,
        ip: str,
        following: Sequence[str] = (),
        machine: str | None = None,
        rack: str = "",
        overcommit: bool = False,
    ) -> str:
        """Start a node and return its name when it is ready; empty values are chosen.

        ``following`` names the nodes to be added next: if one would be rejected, none is added.
        With ``overcommit``, the pod network need not have a subnet for the node.
        """
        name = await self._call(
            SupervisorMethod.ADD_NODE,
            node=node,
            ip=ip,
            following=[*following],
            machine=machine,
            rack=rack,
            overcommit=overcommit,
        )
        return cast("str", name)

    async def remove_node(self, node: str, volumes: Sequence[str] = ()) -> str | None:
        """Stop a node, and delete its files and these volumes; return a warning or None."""
        warning = await self._call(SupervisorMethod.REMOVE_NODE, node=node, volumes=[*volumes])
        return cast("str | None", warning)

    async def switch_network(self, network: str) -> None:
        """Begin to restart the nodes with the pod network that the user has installed."""
        await self._call(SupervisorMethod.SWITCH_NETWORK, network=network)

    async def laptop(self) -> str:
        """Start the laptop unless it is running, and return its control address."""
        return cast("str", await self._call(SupervisorMethod.LAPTOP))

    # Machines; only the supervisors of a cluster with ``--listen`` serve these.

    def roster(self) -> AsyncGenerator[dict[str, Any]]:
        """Yield ``Roster.to_json()``: the current roster, and the latest after each change."""
        return self._stream(SupervisorMethod.ROSTER)

    async def enroll(self, application: Mapping[str, Any], host: str) -> dict[str, Any]:
        """Admit the machine that connected from ``host``; return its ``Welcome``."""
        welcome = await self._call(SupervisorMethod.ENROLL, application={**application}, host=host)
        return cast("dict[str, Any]", welcome)

    async def remove_machine(self, machine: str, volumes: Mapping[str, Sequence[str]]) -> list[str]:
        """Remove a machine with its nodes, except their ``volumes``; return warnings."""
        warnings = await self._call(
            SupervisorMethod.REMOVE_MACHINE, machine=machine, volumes={**volumes}
        )
        return cast("list[str]", warnings)

    async def await_node(self, node: str) -> None:
        """Wait until a node that was added to this supervisor's machine is ready."""
        await self._call(SupervisorMethod.AWAIT_NODE, node=node)

    async def retire_nodes(self, volumes: Mapping[str, Sequence[str]]) -> None:
        """Stop these nodes of this supervisor's machine; delete their files except the volumes."""
        await self._call(SupervisorMethod.RETIRE_NODES, volumes={**volumes})

    # Faults

    async def set_faults(self, message: FaultMessage) -> list[PodReport]:
        """Send faults or reports (``agents/node_base/core/fault_state.py``); return its report."""
        return cast(
            "list[PodReport]", await self._call(SupervisorMethod.SET_FAULTS, message=message)
        )

    async def fail(self, role: str, fault: str, delay_s: float = 0.0) -> None:
        """Inject a fault into a component's process until ``heal``."""
        await self._call(SupervisorMethod.FAIL, role=role, fault=fault, delay_s=float(delay_s))

    async def heal(self, role: str, healing: Sequence[str] = ()) -> None:
        """Clear a component's fault and wait until it is ready; ``healing`` are healed with it."""
        await self._call(SupervisorMethod.HEAL, role=role, healing=[*healing])
