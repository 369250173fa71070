"""Observes a cluster repeatedly; nothing that fails in it delays the rest."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import machines_of
from podwire.emulator.diagnosis.core import causes, outcomes
from podwire.emulator.diagnosis.daemons import dns_reviews
from podwire.emulator.diagnosis.gather import evidence_of, why_down
from podwire.emulator.host.watched_process import is_suspended
from podwire.emulator.map.core import pace
from podwire.emulator.map.core.frame import Observation
from podwire.emulator.map.core.last_known import as_last_known, last_known, without_objects
from podwire.emulator.map.core.snapshot import Snapshot, key
from podwire.emulator.map.core.timers import timers
from podwire.emulator.map.core.traffic import Traffic
from podwire.emulator.map.machines import WatchedMachine
from podwire.emulator.map.objects import WatchedObjects
from podwire.emulator.map.outcomes import WatchedOutcomes

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.dns_review import DnsReview
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.map.core.events import EventLog

# The first poll waits this much longer, because nodes load code and all objects are listed.
FIRST_PATIENCE_S: Final = 3.0
STATUS_TIMEOUT_S: Final = 10.0
# A review of cluster DNS costs its nodes time for each Service, so it gets a bounded share.
DNS_INTERVAL_S: Final = 2.0
DNS_TIME_SHARE: Final = 0.02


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
        rationing: pace.Rationing | None,
    ) -> None:
        self._fetch_status, self._transport, self._group = status, transport, group
        self._events, self._clock, self._rationing = events, clock, rationing
        self._news = asyncio.Event()
        self._slowdown = pace.RATIONED_SLOWDOWN if rationing else 1
        self._objects = WatchedObjects(api, self._object_changed, self._slowdown)
        self._outcomes = WatchedOutcomes(transport)
        self._machines: dict[str, tuple[WatchedMachine, asyncio.Task[None]]] = {}
        self._status: ClusterStatus | None = None
        self._status_error = ""
        self._status_read = asyncio.Event()
        self._status_read.set()
        # That of the last poll.
        self._topology: object = None
        self._no_early_poll_until = 0.0
        # The machines that the last poll read because they had changed.
        self._recent: set[str] = set()
        self._is_unconfirmed = self._is_busy = False
        self._silent: set[str] = set()
        self._asked_cost_s = 0.0
        self._earlier: list[Finding] = []
        self._dns_reviews: dict[str, DnsReview] = {}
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
            self._group.create_task(self._outcomes.run(), name="map.outcomes")
            self._group.create_task(self._sweep(), name="map.sweep")
            self._group.create_task(self._review_dns(), name="map.dns")
        if self._rationing and status.get("topology") != self._topology:
            self._rationing.changed()
        self._topology = status.get("topology")
        self._follow(status)
        count = len(self._machines)
        self._average_cost_s += (self._cost_s - self._average_cost_s) / 4
        interval_s, self._cost_s = pace.interval_s(count, self._average_cost_s), 0.0
        asked = [each for each in self._to_read(selected, is_first=is_first) if each.ask()]
        awaited = [each.replied for each in asked]
        patience_s = pace.patience_s(count, len(asked))
        self._asked_cost_s = 0.0 if is_first else pace.responses_s(count, len(asked))
        if is_first:
            patience_s += FIRST_PATIENCE_S
            if not why_down(status["controlplane"]):
                awaited.append(self._objects.has_result)
        await _all_set(awaited, patience_s)
        if self._rationing:
            self._rationing.polled(has_news=self._news.is_set())
        self._news.clear()
        if any(each.has_changed and not each.is_asked for each, _ in self._machines.values()):
            self._news.set()
        loop = asyncio.get_running_loop()
        started = loop.time()
        # The map does not know which cluster the viewer's shell has selected.
        with suggesting_for(status["name"]):
            seen = self._observe(status, interval_s)
        await asyncio.sleep(0)  # the loop's time may be cached
        self.add_cost(loop.time() - started)
        return seen

    @property
    def _is_large(self) -> bool:
        return len(self._machines) > pace.MAX_COMPLETE_MACHINES

    def _to_read(self, selected: Collection[str], *, is_first: bool) -> list[WatchedMachine]:
        machines = [each for each, _ in self._machines.values()]
        if self._is_large and not is_first:
            changed = [each for each in machines if each.has_changed and not each.is_asked]
            changed.sort(key=lambda each: each.read_at)
            # A finding lasts only if a second reading has it too.
            names = self._recent if self._is_unconfirmed else set()
            self._recent = {each.name for each in changed[: pace.MAX_CHANGED_MACHINES]}
            names = names | self._recent
            machines = [
                each
                for each in machines
                if each.name in names
                or each.name in self._silent
                or key("machine", each.name) in selected
            ]
        for each in machines:
            each.needs_complete = True
        return machines

    async def _sweep(self) -> None:
        """Read the machines of a large cluster in turn, for what changes without a report."""
        while True:
            step_s = pace.sweep_s(len(self._machines)) / max(1, len(self._machines))
            if not self._is_large:
                await asyncio.sleep(pace.MIN_SWEEP_S)
                continue
            for machine, _ in list(self._machines.values()):
                await asyncio.sleep(step_s)
                if not (machine.has_changed or self._is_busy):
                    machine.ask()

    async def _review_dns(self) -> None:
        """Check the answers of cluster DNS periodically; a problem must be seen twice."""
        clock, pause_s = asyncio.get_running_loop().time, DNS_INTERVAL_S
        earlier: dict[str, DnsReview] = {}
        while True:
            await asyncio.sleep(pause_s)
            if self._rationing and not self._rationing.take_review(earlier != self._dns_reviews):
                continue
            if self._status and (last := self._events.last) and not last.evidence.api_error:
                started = clock()
                found = await dns_reviews(last.evidence, self._status, self._transport)
                lasting = {pod: each for pod, each in found.items() if each == earlier.get(pod)}
                if lasting != self._dns_reviews:
                    self._news.set()
                self._dns_reviews, earlier = lasting, found
                pause_s = max(DNS_INTERVAL_S, (clock() - started) / DNS_TIME_SHARE)

    async def pause(self, started: float, interval_s: float, refresh: asyncio.Event) -> None:
        """Wait for the end of an interval or ``refresh``; in a large cluster, also for news."""
        loop = asyncio.get_running_loop()
        now, end = loop.time(), started + interval_s
        if not self._is_large:
            await _all_set([refresh], end - now)
            end = started + (self._rationing.quiet_interval_s if self._rationing else 0.0)
            while loop.time() < end and not refresh.is_set() and not self._news.is_set():
                await _all_set([refresh], interval_s)
            return
        if self._is_unconfirmed:
            end = min(end, started + pace.CONFIRM_AFTER_S)
        checked_at = now
        while (now := loop.time()) < end and not refresh.is_set() and not self._news.is_set():
            await _all_set([self._news], min(end - now, pace.CONFIRM_AFTER_S))
            self._check_heartbeats()
            if loop.time() >= checked_at + pace.STATUS_INTERVAL_S and not self._news.is_set():
                checked_at = loop.time()
                if (await self._read_status()).get("topology") != self._topology:
                    break
        self._no_early_poll_until = pace.next_early_poll(
            self._no_early_poll_until, started, self._cost_s + self._asked_cost_s
        )
        await _all_set([refresh], self._no_early_poll_until - loop.time())

    def _check_load(self) -> None:
        late = sum(each.is_asked or each.is_quiet() for each, _ in self._machines.values())
        self._is_busy = late > pace.MAX_LATE_MACHINES

    def _check_heartbeats(self) -> None:
        """Ask the machines that miss their heartbeats; it is news if one counts as silent."""
        self._check_load()
        if not self._status:
            return
        for each in machines_of(self._status):
            name = each["name"]
            if name in self._machines and name not in self._silent:
                machine, _ = self._machines[name]
                if not machine.is_quiet():
                    continue
                limit_s = self._limit_s(each)
                # A busy host delays many heartbeats, and asking them all would make that worse.
                if machine.quiet_for_s() > limit_s / 2 and not machine.has_changed:
                    machine.ask()
                if machine.error(limit_s):
                    self._news.set()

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
        return pace.silent_after_s(len(self._machines), is_busy=self._is_busy) + pause_s

    def _object_changed(self, node: str) -> None:
        self._news.set()
        if node in self._machines:
            self._machines[node][0].changed()

    def _follow(self, status: ClusterStatus) -> None:
        """Connect to new machines, and leave those that were removed or have a fault."""
        wanted = {m["name"]: m["control"] for m in machines_of(status) if not why_down(m)}
        for name, (machine, task) in list(self._machines.items()):
            if wanted.get(name) != machine.address:
                task.cancel()
                del self._machines[name]
        for name, address in wanted.items():
            if name not in self._machines:
                machine = WatchedMachine(
                    name, address, self._transport, len(self._machines), self._news.set
                )
                running = machine.run(len(wanted), self._slowdown)
                task = self._group.create_task(running, name=f"map.machine.{name}")
                self._machines[name] = (machine, task)

    def _evidence(self, status: ClusterStatus) -> Evidence:
        self._check_load()
        states: dict[str, NodeState | str] = {}
        for each in machines_of(status):
            name = each["name"]
            if why := why_down(each):
                states[name] = why
                continue
            machine, _ = self._machines[name]
            limit_s = self._limit_s(each) if machine.is_asked else 0.0
            if found := machine.error(limit_s) or machine.state:
                states[name] = found
        api_error = self._objects.error(self._limit_s(status["controlplane"]))
        api_error = why_down(status["controlplane"]) or api_error
        return evidence_of(
            status, states, self._objects.objects(), api_error, self._objects.dns_logs
        ).with_facts(dns_reviews=self._dns_reviews, api_tls_failure=self._objects.tls_failure)

    def _observe(self, status: ClusterStatus, interval_s: float) -> Observation:
        evidence, now = self._evidence(status), self._clock()
        # Old objects are drawn, but nothing is concluded from them.
        current = without_objects(evidence, evidence.api_error) if evidence.api_error else evidence
        found = causes.diagnose(current)
        last = self._events.last
        self._earlier += last.findings if last else ()
        findings, self._earlier = causes.lasting(found, self._earlier), found
        self._is_unconfirmed, self._silent = len(findings) < len(found), set(evidence.silent)
        # A large cluster's states are too old and too brief for following flows.
        if not self._is_large:
            if not self._rationing or self._rationing.take_round(self._outcomes.is_unconfirmed):
                self._outcomes.offer(current, status)
            findings = outcomes.joined(findings, self._outcomes.findings)
        reports = {name: each.take_traffic() for name, (each, _) in self._machines.items()}
        offset = now - asyncio.get_running_loop().time()
        read_at = {name: each.read_at + offset for name, (each, _) in self._machines.items()}
        loop_times = {name: each.read_at for name, (each, _) in self._machines.items()}
        self._traffic.update(evidence, reports, now, loop_times)
        kept = last_known(findings, evidence, last)
        shown = (*findings, *map(as_last_known, kept))
        rates = self._traffic.flows(), self._traffic.loads(), self._traffic.nic_loads()
        snapshot = Snapshot(evidence, shown, *rates, last_known=kept)
        components = (status["etcd"], status["controlplane"], *machines_of(status))
        self._events.observe(snapshot, {c["name"]: c.get("restarts", 0) for c in components}, now)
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
