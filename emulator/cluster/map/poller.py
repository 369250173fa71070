"""Observes a cluster repeatedly; nothing that fails in it delays the rest."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import machines_of
from podwire.emulator.cluster.diagnosis.core import causes
from podwire.emulator.cluster.diagnosis.gather import evidence_of
from podwire.emulator.cluster.map.core import pace
from podwire.emulator.cluster.map.core.frame import Observation
from podwire.emulator.cluster.map.core.last_known import with_last_known
from podwire.emulator.cluster.map.core.snapshot import Snapshot, key
from podwire.emulator.cluster.map.core.timers import timers
from podwire.emulator.cluster.map.core.traffic import Traffic
from podwire.emulator.cluster.map.machines import WatchedMachine
from podwire.emulator.cluster.map.objects import WatchedObjects
from podwire.emulator.cluster.supervisor.watched_process import is_suspended
from podwire.emulator.net.faults import ProcessFault

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable

    from podwire.emulator.cluster.diagnosis.core.evidence import Evidence
    from podwire.emulator.cluster.diagnosis.core.finding import Finding
    from podwire.emulator.cluster.map.core.events import EventLog
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

# The first poll waits this much longer, because nodes load code and all objects are listed.
FIRST_PATIENCE_S: Final = 3.0
STATUS_TIMEOUT_S: Final = 10.0


class Poller:
    """The connections to a cluster; they are tasks of ``group`` and end with it."""

    def __init__(
        self,
        api: RestClient,
        status: Callable[[], Awaitable[ClusterStatus]],
        transport: Connector,
        group: asyncio.TaskGroup,
        events: EventLog,
        clock: Callable[[], float],
    ) -> None:
        self._fetch_status, self._transport, self._group = status, transport, group
        self._events, self._clock = events, clock
        self._objects = WatchedObjects(api, self._pod_changed)
        self._machines: dict[str, tuple[WatchedMachine, asyncio.Task[None]]] = {}
        self._status: ClusterStatus | None = None
        self._status_error = ""
        self._status_read = asyncio.Event()
        self._status_read.set()
        # That of the last poll.
        self._topology: object = None
        self._no_early_poll_until = 0.0
        self._earlier: list[Finding] = []
        self._traffic = Traffic(clock())
        self._cost_s = 0.0
        self._average_cost_s = 0.0

    def add_cost(self, seconds: float) -> None:
        """Count time that was spent on the last observation towards the interval."""
        self._cost_s += seconds

    async def poll(self, selected: Collection[str]) -> Observation:
        """Observe the cluster once; raises PodwireError if its status was never available."""
        is_first = self._status is None
        status = await self._read_status()
        if is_first:
            self._group.create_task(self._objects.run(status["network"]), name="map.objects")
        self._topology = status.get("topology")
        self._follow(status)
        count = len(self._machines)
        self._average_cost_s += (self._cost_s - self._average_cost_s) / 4
        interval_s, self._cost_s = pace.interval_s(count, self._average_cost_s), 0.0
        awaited, patience_s = [], pace.patience_s(count)
        for name, (machine, _) in self._machines.items():
            if count <= pace.MAX_COMPLETE_MACHINES or key("machine", name) in selected:
                machine.needs_complete = True
            if machine.ask():
                awaited.append(machine.replied)
        if is_first:
            patience_s += FIRST_PATIENCE_S
            if not status["controlplane"].get("fault"):
                awaited.append(self._objects.has_result)
        await _all_set(awaited, patience_s)
        loop = asyncio.get_running_loop()
        started = loop.time()
        seen = self._observe(status, interval_s)
        await asyncio.sleep(0)  # the loop's time may be cached
        self.add_cost(loop.time() - started)
        return seen

    async def pause(self, started: float, interval_s: float, refresh: asyncio.Event) -> None:
        """Wait for the end of an interval, ``refresh``, or a change of the topology."""
        loop, known = asyncio.get_running_loop(), self._topology
        while (left_s := started + interval_s - loop.time()) > pace.STATUS_INTERVAL_S:
            await _all_set([refresh], pace.STATUS_INTERVAL_S)
            if refresh.is_set():
                return
            if (
                loop.time() > self._no_early_poll_until
                and (await self._read_status()).get("topology") != known
            ):
                # A topology that keeps changing at most doubles the number of polls.
                self._no_early_poll_until = loop.time() + interval_s
                return
        await _all_set([refresh], left_s)

    async def _read_status(self) -> ClusterStatus:
        """Return the newest status, without waiting long for a supervisor that is stuck."""
        if self._status_read.is_set():
            self._status_read.clear()
            self._group.create_task(self._fetch(), name="map.status")
        patience_s = pace.patience_s(len(self._machines))
        await _all_set([self._status_read], None if self._status is None else patience_s)
        if self._status is None:
            raise PodwireError(self._status_error)
        return self._status

    async def _fetch(self) -> None:
        try:
            async with asyncio.timeout(STATUS_TIMEOUT_S):
                self._status, self._status_error = await self._fetch_status(), ""
        except (PodwireError, OSError) as error:
            self._status_error = str(error) or "the cluster's supervisor does not respond"
        self._status_read.set()

    def _limit_s(self, component: ComponentStatus) -> float:
        """Return how long a response of a component may take."""
        pause_s, pid = component.get("pause_s", 0.0), component.get("pid")
        if pid and not pause_s and is_suspended(pid):
            return 0.0
        return pace.silent_after_s(len(self._machines)) + pause_s

    def _pod_changed(self, node: str) -> None:
        if node in self._machines:
            self._machines[node][0].needs_complete = True

    def _follow(self, status: ClusterStatus) -> None:
        """Connect to new machines, and leave those that were removed or have a fault."""
        wanted = {m["name"]: m["control"] for m in machines_of(status) if not m.get("fault")}
        for name, (machine, task) in list(self._machines.items()):
            if wanted.get(name) != machine.address:
                task.cancel()
                del self._machines[name]
        for name, address in wanted.items():
            if name not in self._machines:
                machine = WatchedMachine(name, address, self._transport, len(self._machines))
                task = self._group.create_task(
                    machine.run(pace.interval_s(len(wanted), 0)), name=f"map.machine.{name}"
                )
                self._machines[name] = (machine, task)

    def _evidence(self, status: ClusterStatus) -> Evidence:
        states: dict[str, NodeState | str] = {}
        for each in machines_of(status):
            name = each["name"]
            if fault := each.get("fault"):
                states[name] = ProcessFault(fault, name).with_remedy()
                continue
            machine, _ = self._machines[name]
            if found := machine.error(self._limit_s(each)) or machine.state:
                states[name] = found
        api_error = self._objects.error(self._limit_s(status["controlplane"]))
        if fault := status["controlplane"].get("fault"):
            api_error = ProcessFault(fault, "controlplane").with_remedy()
        return evidence_of(
            status, states, self._objects.objects(), api_error, self._objects.dns_logs
        )

    def _observe(self, status: ClusterStatus, interval_s: float) -> Observation:
        evidence, now = self._evidence(status), self._clock()
        # Old objects are drawn, but nothing is concluded from them.
        current = replace(evidence, objects={}, dns_logs={}) if evidence.api_error else evidence
        found = causes.diagnose(current)
        last = self._events.last
        self._earlier += last.findings if last else ()
        findings, self._earlier = causes.lasting(found, self._earlier), found
        reports = {name: each.take_traffic() for name, (each, _) in self._machines.items()}
        self._traffic.update(evidence, reports, now)
        shown = tuple(with_last_known(findings, evidence, last))
        snapshot = Snapshot(evidence, shown, self._traffic.flows(), self._traffic.loads())
        components = (status["etcd"], status["controlplane"], *machines_of(status))
        self._events.observe(snapshot, {c["name"]: c.get("restarts", 0) for c in components}, now)
        offset = now - asyncio.get_running_loop().time()
        read_at = {name: each.read_at + offset for name, (each, _) in self._machines.items()}
        running = timers(evidence, read_at, status.get("not_ready_after_s", 0.0), now)
        stale = ""
        if self._status_error:
            stale = f"The list of machines is the last known one: {self._status_error}"
        elif evidence.api_error:
            stale = f"Pods and Services are the last known ones: {evidence.api_error}"
        events = self._events.newest_first()
        return Observation(status["name"], snapshot, events, running, interval_s, stale)


async def _all_set(events: Iterable[asyncio.Event], timeout_s: float | None) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            for each in events:
                await each.wait()
