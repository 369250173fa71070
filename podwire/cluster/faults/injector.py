"""The one code path that adds and heals faults."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, Protocol, TypeGuard

from podwire.agents.node_base.core.fault_state import FaultState, faults_message
from podwire.agents.node_base.fault_store import (
    RESPONSE_TIMEOUT_S,
    broadcast,
    change_faults,
    distribute,
)
from podwire.cluster.faults.actions import ACTIONS, RunningMachines, list_connections
from podwire.cluster.faults.planner import Planner, entries_of, host_of
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor_messages import machines_of, outages_of
from podwire.emulator.net.faults import (
    HANG,
    MACHINE,
    SLOW,
    Incident,
    LinkFault,
    ProcessFault,
    machine_links,
    machines,
    pod_links,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.agents.node_base.fault_store import Faults, FaultStore
    from podwire.cluster.faults.actions import Connection
    from podwire.cluster.faults.targets import ListObjects
    from podwire.emulator.base.fault_kinds import FaultKind
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Fault
    from podwire.emulator.net.topology import ActiveFault

# A node starts within a second or two; many nodes on a busy host take longer.
START_TIMEOUT_S: Final = 60.0
# How long to wait for a restarted machine that a link fault may keep from becoming ready.
IMPAIRED_START_S: Final = 1.0


class ProcessControl(Protocol):
    """The only step that depends on the run mode: stopping and restoring a machine."""

    async def fail(self, fault: ProcessFault) -> None:
        """Inject a machine's fault; raises UsageError if it already has one."""

    async def heal(self, names: Sequence[str]) -> None:
        """End the faults of machines; wait until they are ready, unless a server is still down."""


class Injector(Planner):
    """Changes the faults of one cluster, which ``status`` describes."""

    def __init__(
        self,
        status: ClusterStatus,
        store: FaultStore,
        processes: ProcessControl,
        list_objects: ListObjects,
    ) -> None:
        super().__init__(status, store, list_objects)
        self._processes = processes

    async def state(self) -> FaultState:
        """Return the faults of links and programs, and the addresses that their targets have."""
        state = FaultState()
        state.merge(faults_message(*self._store.read()))
        if pod_links(state.faults):
            state.merge({"reports": await broadcast(self._store, {}, silent=self._silent())})
        return state

    async def active_faults(self) -> tuple[ActiveFault, ...]:
        """Return the faults of links and programs, each with the pods that it affects."""
        nodes = {each["name"] for each in self._status["nodes"]}
        return (await self.state()).active(nodes & self._unresponsive())

    async def act(self, kind: FaultKind, link: LinkFault, *, silent: bool = False) -> int:
        """Apply an action to the connections of a link, and return how many it affected."""
        for target in link.targets:
            if target.kind == MACHINE:
                self.check_reachable(target.name)
        return await ACTIONS[kind.name](link, self._running(kind.name), silent=silent)

    async def connections(self) -> list[Connection]:
        """Return the established TCP connections of all working machines and their pods."""
        running = self._running("reset")
        return await list_connections(LinkFault(machines(*running.addresses)), running)

    def _running(self, action: str) -> RunningMachines:
        silent = self._silent()
        addresses = {each["name"]: each.get("control", "") for each in machines_of(self._status)}
        working = {name: each for name, each in addresses.items() if each and each not in silent}
        return RunningMachines(action, working, self._store.connector)

    async def incident_warnings(self, incidents: Iterable[Fault]) -> list[str]:
        """Ask the running nodes why their incidents can have no effect; one text per reason."""
        planned = {each.machine: each.name for each in incidents if isinstance(each, Incident)}
        found: dict[tuple[str, str], list[str]] = {}

        async def ask(node: str, address: str) -> None:
            # A node that does not respond gives no reason.
            with contextlib.suppress(PodwireError, OSError):
                async with (
                    asyncio.timeout(RESPONSE_TIMEOUT_S),
                    NodeClient(address, self._store.connector) as client,
                ):
                    if reason := await client.incident_obstacle(planned[node]):
                        found.setdefault((planned[node], reason), []).append(node)

        asked = planned.keys() - self._failed.keys()
        nodes = [each for each in self._status["nodes"] if each["name"] in asked]
        await asyncio.gather(*(ask(each["name"], each.get("control", "")) for each in nodes))
        return [
            f"incident {name} currently has no effect on {', '.join(sorted(names))}: {reason}"
            for (name, reason), names in sorted(found.items())
        ]

    def as_stored(self, faults: Iterable[Fault]) -> list[Fault]:
        """Return faults in the form in which ``add`` stores them, and nodes report them."""
        return [*faults]

    async def add(self, faults: Sequence[Fault], *, replace: bool = False) -> Faults:
        """Inject faults, and return those that they have replaced.

        With ``replace`` a fault supersedes an earlier one of the same link and port, or of the
        same program; otherwise their effects add up.
        """
        if self._remembers and any(map(self._stops_api, faults)) and not self._is_api_down():
            await self._resolver.remember_all()
        stored = [fault for fault in faults if not is_of_machine(fault)]
        places = {*map(_place, stored)} if replace else set()
        replaced: list[Fault] = []

        def change(old: Faults) -> Faults:
            replaced[:] = (each for each in old if _place(each) in places and each not in stored)
            return (*(each for each in old if _place(each) not in places), *stored)

        if stored:
            await self._change(change)
        for fault in faults:
            if isinstance(fault, ProcessFault) and not fault.program:
                await self._fail_machine(fault)
        return tuple(replaced)

    async def _fail_machine(self, fault: ProcessFault) -> None:
        halts = fault.kind != SLOW and fault.machine not in self._failed
        try:
            if halts:
                await self._halt_programs(fault.machine, fault.kind)
            await self._processes.fail(fault)
        except BaseException:
            if halts:
                await self._halt_programs(fault.machine, "")
            raise
        self._failed[fault.machine] = fault

    async def _halt_programs(self, machine: str, kind: str) -> None:
        """Stop the programs of a node's pods for a ``kind`` of fault, or resume them for "".

        Many of them run outside the node's process, so a signal to that process would miss them.
        """
        for node in self._status["nodes"]:
            if node["name"] == machine:
                # The node may be down already.
                with contextlib.suppress(PodwireError, OSError):
                    async with (
                        asyncio.timeout(RESPONSE_TIMEOUT_S),
                        NodeClient(node.get("control", ""), self._store.connector) as client,
                    ):
                        await client.halt_programs(kind)

    async def heal(self, faults: Iterable[Fault]) -> None:
        """End faults; of several equal ones only as many as are given.  Raises PodwireError."""
        ended = [*faults]
        names = [
            each.machine for each in ended if isinstance(each, ProcessFault) and not each.program
        ]

        def change(old: Faults) -> Faults:
            remaining = [*old]
            for fault in ended:
                if fault in remaining:
                    remaining.remove(fault)
            return tuple(remaining)

        try:
            # Links come first: a machine that is cut off does not become ready.
            if len(names) < len(ended):
                await self._change(change)
        finally:
            if names:
                await self._heal_machines(names)

    async def _heal_machines(self, names: Sequence[str]) -> None:
        healing = asyncio.create_task(self._processes.heal(names), name="heal")
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                while not (await asyncio.wait([healing], timeout=IMPAIRED_START_S))[0]:
                    if self._is_cut_off(names):
                        break
                else:
                    healing.result()
        except TimeoutError:
            logs = (
                f"'{suggest('logs')}'"
                if self._status["supervisor"]
                else "each terminal or container"
            )
            raise PodwireError(
                f"{', '.join(names)}: not ready within {START_TIMEOUT_S:.0f} s; see {logs}"
            ) from None
        finally:
            healing.cancel()
            await asyncio.wait([healing])
        for name in names:
            if (ended := self._failed.pop(name, None)) is not None and ended.kind == HANG:
                await self._halt_programs(name, "")
        # A node that hung could not report its pods.
        await distribute(self._store, self._silent())

    def _is_cut_off(self, names: Sequence[str]) -> bool:
        """Return whether a link fault may keep a restarted machine from becoming ready."""
        own = {*machines(*(host_of(self._status, name) for name in names))}
        links = machine_links(self._store.read()[1])
        return any(self._stops_api(link) or not own.isdisjoint(link.targets) for link in links)

    async def _change(self, change: Callable[[Faults], Faults]) -> None:
        await change_faults(self._store, change)
        await distribute(self._store, self._silent())

    def _silent(self) -> list[str]:
        """Return the control addresses of the machines that cannot respond."""
        entries = entries_of(self._status)
        stopped = {name for name, fault in self._failed.items() if fault.kind != SLOW}
        stopped |= self._unresponsive()
        return [each.get("control", "") for each in entries if each["name"] in stopped]

    def _unresponsive(self) -> set[str]:
        """Return the names of the machines that may be running, but cannot respond."""
        names = {name for name, fault in self._failed.items() if fault.kind == HANG}
        names |= {each["name"] for each in entries_of(self._status) if "lost" in each}
        outages = outages_of(self._status)
        return names | {name for name in outages if outages[name]["state"] == "frozen"}


def is_of_machine(fault: Fault) -> TypeGuard[ProcessFault]:
    """Return whether a fault is that of a whole machine, which is not in the fault store."""
    return isinstance(fault, ProcessFault) and not fault.program


def _place(fault: Fault) -> object:
    """Return the key by which ``add`` finds the earlier faults that this one replaces."""
    if isinstance(fault, ProcessFault):
        return fault.place
    if isinstance(fault, Incident):
        return (fault.machine, fault.name)
    return (fault.near, fault.far, fault.impairment.port)
