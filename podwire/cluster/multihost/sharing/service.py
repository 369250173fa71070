"""Makes a supervisor answer for the whole cluster, and forwards requests to the right machine."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import time
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.cluster.multihost.sharing.exchange import Exchange
from podwire.cluster.multihost.sharing.faults import MACHINE_TIMEOUT_S, SharedFaults
from podwire.cluster.multihost.sharing.local import probe_nodes, stream_logs
from podwire.cluster.multihost.sharing.peers import Peers, UnreachableError, check_deadline
from podwire.cluster.multihost.sharing.view import RemoteView
from podwire.cluster.spec.names import LAPTOP
from podwire.cluster.supervisor.process_faults import reset_connections
from podwire.emulator.base.control_methods import SharingMethod, SupervisorMethod
from podwire.emulator.base.errors import PodwireError, UsageError

if TYPE_CHECKING:
    import logging
    from collections.abc import AsyncGenerator, Awaitable, Mapping

    from podwire.cluster.multihost.core.reports import Process, Report
    from podwire.cluster.state.log_lines import Entry
    from podwire.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.sockets.control import Call, Handler

# The methods that a component's machine serves; the second kind waits for a process to start.
IMMEDIATE: Final = (SupervisorMethod.FAIL, SupervisorMethod.RESTART)
FORWARDED: Final = (*IMMEDIATE, SupervisorMethod.HEAL, SupervisorMethod.LAPTOP)
# While the first machine is away, the status waits this long for the other machines' reports.
REFRESH_TIMEOUT_S: Final = 1.0


class Sharing:
    """One supervisor's part in the status and the faults of a cluster on many machines."""

    def __init__(self, supervisor: Supervisor, log: logging.Logger) -> None:
        self._supervisor = supervisor
        self._log = log
        self._down: frozenset[str] = frozenset()
        self.peers = Peers(lambda: supervisor.plan, self._links_changed)
        self._faults = SharedFaults(supervisor, self.peers, log)
        self._exchange = Exchange(self.peers, self._faults, self._observe, self._reported)
        self.view = RemoteView(self.peers, self._exchange.reports)
        self._remote_changed = asyncio.Event()
        self._view_changed = asyncio.Event()
        # The addresses of other machines' nodes that have died.
        self._died: set[int] = set()
        supervisor.topology.on_update = self._exchange.changed

    def extend(self, own: Mapping[str, Handler]) -> dict[str, Handler]:
        """Return the supervisor's handlers, extended to all machines."""
        handlers: dict[str, Handler] = {
            **own,
            **{name: functools.partial(self._forward, own[name]) for name in FORWARDED},
            **self._faults.handlers,
            SupervisorMethod.STATUS: self._serve_status,
            SharingMethod.REPORT: self._serve_report,
            SharingMethod.LOGS: self._serve_logs,
            SharingMethod.PROBE_NODES: self._serve_probe,
            SharingMethod.CLOCK: _serve_clock,
        }
        if self.peers.is_first:
            handlers[SharingMethod.SHARE] = self._exchange.serve
        return {name: functools.partial(_serve_in_time, each) for name, each in handlers.items()}

    async def until_synced(self) -> None:
        """Return when a node that starts would read the cluster's current faults."""
        await self._exchange.synced.wait()

    async def until_nodes_started(self) -> None:
        """Return when no other machine has a node that is starting."""
        while self.view.has_starting_nodes():
            self._view_changed.clear()
            await self._view_changed.wait()

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.peers.follow(), name="sharing.links")
            group.create_task(self._exchange.run(), name="sharing.reports")
            group.create_task(self._faults.keep_applied(), name="sharing.faults")
            while await self._remote_changed.wait():
                self._remote_changed.clear()
                self._view_changed.set()
                self._supervisor.topology.update()
                died, self._died = self._died, set()
                for ip in died:
                    sockets = self._supervisor.node_sockets()
                    group.create_task(reset_connections(sockets, [ip], time.monotonic()))

    def _links_changed(self) -> None:
        # During a join, machines are in the roster before there is a route to them.
        down = self.peers.down & self.peers.seen
        for name in sorted(down - self._down):
            self._log.warning("machine %s does not respond", name)
        for name in sorted((self._down - down).intersection(self.peers.links)):
            self._log.info("machine %s responds again", name)
        self._down = down
        self._remote_changed.set()

    def _observe(self) -> dict[str, Process | None]:
        supervisor = self._supervisor
        return {
            name: {
                "pid": each.pid,
                "ready": each.ready,
                "restarts": each.restarts,
                "last_exit": each.last_exit,
                "state": supervisor.state_of(each),
                "injected": "" if each.injected is None else each.injected.kind,
                "delay_s": each.pause_s,
                "floating": [*supervisor.topology.claims.get(name, ())],
                "ip": supervisor.laptop.spec.ip if supervisor.laptop and name == LAPTOP else 0,
            }
            for name, each in supervisor.components.items()
        }

    def _reported(
        self, machine: str, changes: dict[str, Process | None], before: Report | None
    ) -> None:
        topology = self._supervisor.topology
        for name, process in changes.items():
            floating = () if process is None else tuple(process["floating"])
            if floating != topology.claims.get(name, ()):
                topology.claim(name, floating)
            old = None if before is None else before["processes"].get(name)
            has_died = old and process and old["ready"] and process["restarts"] > old["restarts"]
            if has_died and name in self.peers.roster.by_node:
                self._died.update(self._supervisor.plan.topology.by_name[name].addresses)
        self._remote_changed.set()

    async def _forward(self, own: Handler, call: Call) -> object:
        """Serve a request for a component here, or on its machine."""
        name = LAPTOP if call.method == SupervisorMethod.LAPTOP else call.param("role", str)
        machine = self.view.owner(name)
        if machine == self.peers.own:
            return await cast("Awaitable[object]", own(call))
        timeout_s = MACHINE_TIMEOUT_S if call.method in IMMEDIATE else None
        try:
            async with self.peers.reach(machine, timeout_s) as client:
                result = await client.forward(call.method, call.params)
                # The caller's next status shows the effect.
                self._exchange.receive(machine, await client.report())
        except UnreachableError as error:
            raise PodwireError(f"{name} is unreachable: {error}") from None
        is_laptop = call.method == SupervisorMethod.LAPTOP
        return str(self._supervisor.plan.socket(LAPTOP)) if is_laptop else result

    async def _serve_status(self, call: Call) -> ClusterStatus:
        if self.peers.first in self.peers.down:
            await asyncio.gather(*map(self._refresh, self.peers.live))
        return self._supervisor.status()

    async def _refresh(self, machine: str) -> None:
        with contextlib.suppress(PodwireError):
            async with self.peers.reach(machine, REFRESH_TIMEOUT_S) as client:
                self._exchange.receive(machine, await client.report())

    async def _serve_report(self, call: Call) -> Report:
        return self._exchange.own_report()

    def _check_own(self, name: str) -> str:
        if name != "supervisor" and name not in self._supervisor.components:
            raise UsageError(f"machine {self.peers.own} has no component {name!r}")
        return name

    def _serve_logs(self, call: Call) -> AsyncGenerator[list[Entry]]:
        name = call.param("component", str, None)
        component = None if name is None else self._check_own(name)
        return stream_logs(self._supervisor.plan, component, follow=call.param("follow", bool))

    async def _serve_probe(self, call: Call) -> dict[str, dict[str, Any]]:
        names = [name for name in call.param("nodes", list) if name in self._supervisor.components]
        fields, timeout_s = call.param("fields", list), call.param("timeout_s", float)
        return await probe_nodes(self._supervisor.plan, names, fields, timeout_s)


async def _serve_clock(call: Call) -> float:
    return time.monotonic()


def _serve_in_time(handler: Handler, call: Call) -> Awaitable[object] | AsyncGenerator[object]:
    check_deadline(call)
    return handler(call)
