"""Keeps a supervisor's plan and processes in line with the roster, on every machine."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.multihost.introductions import Introductions
from podwire.cluster.state.roster_file import with_roster, write_roster
from podwire.cluster.supervisor.component_state import ComponentState
from podwire.cluster.supervisor.membership import delete_files
from podwire.cluster.supervisor.node_changes import SERVERS
from podwire.cluster.supervisor.process_faults import forget_node, give_back
from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.interconnect import InterconnectClient

if TYPE_CHECKING:
    import logging
    from collections.abc import AsyncGenerator, Collection, Sequence

    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.spec.roster import Roster
    from podwire.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.sockets.control import Call, Handler

# An interconnect binds a few sockets for each new node.  One that is down reads the roster at its
# start.
SYNC_TIMEOUT_S: Final = 10.0
WRITE_RETRY_S: Final = 1.0


class RosterKeeper:
    """Stores, applies and serves the roster."""

    def __init__(self, supervisor: Supervisor, log: logging.Logger) -> None:
        self._supervisor = supervisor
        self._log = log
        self._document = self.roster.to_json()
        self._changed = asyncio.Condition()
        self._applying = asyncio.Lock()
        self._stored = self.roster
        # New nodes, which read the stored roster when they start.
        self._unstarted: list[ComponentState] = []
        self._write_error = ""
        self.introductions = Introductions(supervisor)
        self.handlers: dict[str, Handler] = {
            SupervisorMethod.ROSTER: self._serve_roster,
            SupervisorMethod.AWAIT_NODE: self._await_node,
            SupervisorMethod.RETIRE_NODES: self._retire_nodes,
        }

    @property
    def roster(self) -> Roster:
        assert self._supervisor.plan.roster is not None
        return self._supervisor.plan.roster

    async def apply(self, roster: Roster) -> None:
        """Store a roster, and start and stop this machine's nodes accordingly.

        If it cannot be stored, the first machine raises OSError and changes nothing.  A member
        applies it, and ``keep_stored`` stores it later.
        """
        supervisor = self._supervisor
        async with self._applying:
            if roster == self.roster:
                return
            before = supervisor.plan
            if before.runs_servers:
                await self._store(roster)
            plan = with_roster(before, roster)
            left = [node.spec.name for node in _missing(before.nodes, plan.nodes)]
            await self._stop(left)
            for name in left:
                del supervisor.components[name]
            added = [ComponentState(node.spec.name) for node in _missing(plan.nodes, before.nodes)]
            supervisor.components.update({state.component: state for state in added})
            supervisor.plan, self._document = plan, roster.to_json()
            supervisor.topology.update()
            async with self._changed:
                self._changed.notify_all()
            await self._sync_interconnect()
            await self._notify_nodes(before, plan)
            self._unstarted += added
            await self._store_and_start()

    async def keep_stored(self) -> None:
        """Retry the writes that failed, as on a full disk, until cancelled."""
        while True:
            await asyncio.sleep(WRITE_RETRY_S)
            async with self._applying:
                await self._store_and_start()

    async def _store(self, roster: Roster) -> None:
        if roster is not self._stored:
            await asyncio.to_thread(write_roster, self._supervisor.plan.directory, roster)
            self._stored = roster

    async def _store_and_start(self) -> None:
        plan = self._supervisor.plan
        try:
            await self._store(self.roster)
            for state in [*self._unstarted]:
                if not state.is_leaving:
                    plan.node_root(state.component).mkdir(parents=True, exist_ok=True)
                    self._log.info("%s joins", state.component)
                    self._supervisor.spawn(state)
                self._unstarted.remove(state)
        except OSError as error:
            if not self._write_error:
                self._write_error = f"cannot write to {plan.directory}: {error.strerror}"
                self._log.warning("%s; retrying", self._write_error)
        else:
            self._write_error = ""

    async def _sync_interconnect(self) -> None:
        socket = self._supervisor.plan.socket("gateway")
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(SYNC_TIMEOUT_S), InterconnectClient(socket) as interconnect:
                await interconnect.sync(self.roster.revision)

    async def _notify_nodes(self, before: ClusterPlan, plan: ClusterPlan) -> None:
        """Report what nodes learn neither from etcd nor from their network's own protocol."""
        if not plan.spec.network.discovers_nodes:
            return
        supervisor = self._supervisor
        for node in _missing(before.all_nodes, plan.all_nodes):
            await forget_node(supervisor.node_sockets(), node)
        await self.introductions.send()

    async def _stop(self, names: Collection[str]) -> None:
        """Stop nodes for good, after they have handed over their part of the pod network."""
        supervisor = self._supervisor
        states = [supervisor.components[name] for name in names]
        for state in states:
            if state.is_leaving:
                continue
            state.is_leaving = True
            state.end_slowness()
            supervisor.cancel_restart(state.component)
            supervisor.topology.update()
            self._log.info("%s leaves", state.component)
            # One after the other, so that none hands over to a node that is about to stop.
            if state.pid and not state.fault:
                await give_back(supervisor.plan.socket(state.component))
            await supervisor.end_processes([state])

    async def _serve_roster(self, call: Call) -> AsyncGenerator[dict[str, Any]]:
        sent = None
        while True:
            async with self._changed:
                while self._document is sent:
                    await self._changed.wait()
            sent = self._document
            yield sent

    async def _await_node(self, call: Call) -> None:
        """Wait until a node that the first machine has given to this one is ready."""
        name, components = call.param("node", str), self._supervisor.components
        async with self._changed:
            await self._changed.wait_for(lambda: name in components)
        state = components[name]
        async with self._applying:
            if state in self._unstarted:
                raise PodwireError(f"{name} cannot start: its machine {self._write_error}")
        await self._supervisor.until_started(state, SERVERS)

    async def _retire_nodes(self, call: Call) -> None:
        """Stop nodes that the first machine is about to remove, and delete their files."""
        volumes, plan = call.param("volumes", dict), self._supervisor.plan
        async with self._applying:
            names = [n.spec.name for n in self._supervisor.plan.nodes if n.spec.name in volumes]
            await self._stop(names)
            for name in names:
                await asyncio.to_thread(delete_files, plan.node_root(name), volumes[name])


def _missing(nodes: Sequence[NodePlan], others: Sequence[NodePlan]) -> list[NodePlan]:
    """Return the ``nodes`` that are not among the ``others`` with the same name and addresses."""
    known = {node.address for node in others}
    return [node for node in nodes if node.address not in known]
