"""Observes a cluster repeatedly, and diagnoses what it sees.

The map matters most when a part of the cluster is broken, so a poll never depends on any one part.
Background tasks keep the newest value of each source: the ``status``, the API's ``objects``, the
state of each of the ``machines``, the ``outcomes`` of flows, and the ``fault_counts``.  A poll
requests fresh values, waits a short time for them, and then works with whatever it has.  A late
response counts for the next poll, and ``core.lateness`` decides whether a late machine is silent.

``core.pace`` explains how often a poll runs, and which machines it reads.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import machines_of
from podwire.diagnosis.core import causes
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.core.flows import outcomes
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.model.obstacle import API_SERVER
from podwire.diagnosis.core.stuck_pods import stuck_pod_notes
from podwire.diagnosis.dns_replicas import dns_reviews
from podwire.diagnosis.gather import evidence_of, why_api_is_down, why_down, with_journal
from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.host.watched_process import is_suspended
from podwire.map.core import pace
from podwire.map.core.effects import pointing_to_cause
from podwire.map.core.frame import Observation
from podwire.map.core.last_known import (
    as_last_known,
    last_known,
    last_subnets,
    without_objects,
)
from podwire.map.core.lateness import (
    Delay,
    Lateness,
    Verdict,
    waiting_text,
    widespread_finding,
)
from podwire.map.core.snapshot import Snapshot, key
from podwire.map.core.timers import timers
from podwire.map.core.traffic import Traffic
from podwire.map.fault_counts import WatchedCounts
from podwire.map.machines import WatchedMachine
from podwire.map.objects import WatchedObjects
from podwire.map.outcomes import WatchedOutcomes
from podwire.map.status import WatchedStatus

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.dns_review import DnsReview
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.map.core.events import EventLog

# The first poll waits this much longer, because nodes load code and all objects are listed.
FIRST_POLL_EXTRA_S: Final = 3.0
# A review of cluster DNS costs its nodes time for each Service, so it gets a bounded share.
DNS_INTERVAL_S: Final = 2.0
DNS_TIME_SHARE: Final = 0.02
# While the map waits for a machine of a large cluster, it judges the delay this often.
WAITING_INTERVAL_S: Final = 2.0
# The weight of the last poll in the moving average of the cost.
_COST_WEIGHT: Final = 0.25


class Poller:
    """The connections to a cluster; they are tasks of ``group`` and end with it."""

    def __init__(
        self,
        *,
        api: RestClient,
        status: Callable[[], Awaitable[ClusterStatus]],
        transport: Connector,
        group: asyncio.TaskGroup,
        events: EventLog,
        clock: Callable[[], float],
        rationing: pace.Rationing | None,
        shared_objects: WatchedObjects | None = None,
    ) -> None:
        self._transport = transport
        self._group = group
        self._events = events
        self._clock = clock
        self._rationing = rationing
        self._slowdown = pace.RATIONED_SLOWDOWN if rationing else 1

        # The sources, and the event by which they report a change since the last poll.
        self._changed = asyncio.Event()
        self._status = WatchedStatus(status, group)
        self._objects = shared_objects or WatchedObjects(api, self._slowdown)
        self._objects.on_change = self._object_changed
        self._owns_objects = shared_objects is None
        # The pod network whose objects are watched, the task that does so, and when it started.
        self._network: str | None = None
        self._objects_task: asyncio.Task[None] | None = None
        self._watched_since = 0.0
        self._outcomes = WatchedOutcomes(transport)
        self._counts = WatchedCounts(transport, group)
        self._machines: dict[str, WatchedMachine] = {}
        self._machine_tasks: dict[str, asyncio.Task[None]] = {}
        self._dns_reviews: dict[str, DnsReview] = {}

        # What the last poll saw.
        self._topology: object = None
        # The machines that are silent, or for which the map is waiting.
        self._unheard: set[str] = set()
        self._lateness = Lateness()
        self._verdict = Verdict()
        self._recently_changed: set[str] = set()
        self._candidate_findings: list[Finding] = []
        # Whether some of these findings are not shown until a second poll confirms them.
        self._is_unconfirmed = False
        self._traffic = Traffic(clock())

        # The CPU time of the last poll here and on the machines, and the average of the former.
        self._own_cost_s = 0.0
        self._responses_cost_s = 0.0
        self._average_cost_s = 0.0
        self._no_early_poll_until = 0.0
        self._is_host_busy = False

    def add_cost(self, seconds: float) -> None:
        """Count time that was spent on the last observation towards the interval."""
        self._own_cost_s += seconds

    async def poll(self, selected: Collection[str]) -> Observation:
        """Observe the cluster once; ``selected`` has the keys that the viewers have selected.

        Raises PodwireError if the cluster's status was never available.
        """
        is_first = self._status.newest is None
        status = await self._read_status()
        if is_first:
            self._start_tasks()
        if status["network"] != self._network:
            self._watch_objects(status["network"])
        if self._rationing and status["topology"] != self._topology:
            self._rationing.changed()
        self._topology = status["topology"]
        self._update_connections(status)
        interval_s = self._next_interval_s()
        self._counts.request(status)
        await self._read_machines(status, selected, is_first=is_first)
        self._reset_changed()

        loop = asyncio.get_running_loop()
        started = loop.time()
        # The map does not know which cluster the viewer's shell has selected.
        with suggesting_for(status["name"]):
            observation = self._observe(status, interval_s)
        await asyncio.sleep(0)  # the loop's time may be cached
        self.add_cost(loop.time() - started)
        return observation

    async def pause(self, started: float, interval_s: float, refresh: asyncio.Event) -> None:
        """Wait until the next poll is due, or ``refresh`` is set.

        ``started`` is the loop's time at the start of the last poll.
        """
        if self._is_large:
            await self._pause_until_change(started, interval_s, refresh)
        else:
            await self._pause_for_interval(started, interval_s, refresh)

    @property
    def _is_large(self) -> bool:
        return len(self._machines) > pace.MAX_COMPLETE_MACHINES

    async def _read_status(self) -> ClusterStatus:
        return await self._status.read(pace.response_timeout_s(len(self._machines)))

    def _watch_objects(self, network: str) -> None:
        """Watch the objects, including the network's; a cluster can restart with another one."""
        self._network = network
        self._watched_since = asyncio.get_running_loop().time()
        if self._objects_task is not None:
            self._objects_task.cancel()
        if self._owns_objects:
            watch = self._objects.run(network)
            self._objects_task = self._group.create_task(watch, name="map.objects")

    def _start_tasks(self) -> None:
        self._group.create_task(self._outcomes.run(), name="map.outcomes")
        self._group.create_task(self._sweep(), name="map.sweep")
        self._group.create_task(self._review_dns(), name="map.dns")

    def _object_changed(self, node: str) -> None:
        self._changed.set()
        if node in self._machines:
            self._machines[node].changed()

    def _update_connections(self, status: ClusterStatus) -> None:
        """Connect to new machines, and leave those that were removed or have a fault."""
        addresses = {}
        for component in machines_of(status):
            if not why_down(component):
                addresses[component["name"]] = component["control"]
        for name, machine in list(self._machines.items()):
            if addresses.get(name) != machine.address:
                self._machine_tasks.pop(name).cancel()
                del self._machines[name]
        for name, address in addresses.items():
            if name in self._machines:
                continue
            machine = WatchedMachine(
                name, address, self._transport, phase=len(self._machines), notify=self._changed.set
            )
            self._machines[name] = machine
            self._machine_tasks[name] = self._group.create_task(
                machine.run(len(addresses), self._slowdown), name=f"map.machine.{name}"
            )

    def _next_interval_s(self) -> float:
        """Add the last poll's cost to the average, and return the interval that this allows."""
        self._average_cost_s += (self._own_cost_s - self._average_cost_s) * _COST_WEIGHT
        self._own_cost_s = 0.0
        return pace.interval_s(len(self._machines), self._average_cost_s)

    async def _read_machines(
        self, status: ClusterStatus, selected: Collection[str], *, is_first: bool
    ) -> None:
        """Request the complete states of the machines, and wait a short time for the responses."""
        machines = list(self._machines.values())
        if self._is_large and not is_first:
            machines = self._choose_machines(selected)
        responses = []
        for machine in machines:
            machine.needs_complete = True
            if machine.request_state():
                responses.append(machine.replied)
        timeout_s = pace.response_timeout_s(len(self._machines), len(responses))
        if is_first:
            timeout_s += FIRST_POLL_EXTRA_S
            if not why_api_is_down(status):
                responses.append(self._objects.has_result)
        else:
            self._responses_cost_s = pace.responses_s(len(self._machines), len(responses))
        await _wait_for_all([*responses, self._counts.is_idle], timeout_s)

    def _choose_machines(self, selected: Collection[str]) -> list[WatchedMachine]:
        """Return the machines that a poll of a large cluster reads: changed, silent or selected."""
        changed = [machine for machine in self._machines.values() if machine.has_unread_change]
        changed.sort(key=lambda machine: machine.read_at)
        names = set(self._unheard)
        if self._is_unconfirmed:
            # A finding lasts only if a second reading has it too.
            names |= self._recently_changed
        self._recently_changed = {machine.name for machine in changed[: pace.MAX_CHANGED_MACHINES]}
        names |= self._recently_changed
        chosen = []
        for name, machine in self._machines.items():
            if name in names or key("machine", name) in selected:
                chosen.append(machine)
        return chosen

    def _reset_changed(self) -> None:
        """Clear the report of changes, unless some of them are left for the next poll."""
        if self._rationing:
            self._rationing.polled(has_changed=self._changed.is_set())
        self._changed.clear()
        if any(machine.has_unread_change for machine in self._machines.values()):
            self._changed.set()

    def _observe(self, status: ClusterStatus, interval_s: float) -> Observation:
        """Derive everything that the viewers see from the newest values of the sources."""
        self._judge_delays(status)
        waiting = self._waiting(status)
        evidence = self._evidence(status, waiting)
        now = self._clock()
        self._unheard = {*evidence.silent, *waiting}
        findings = self._findings(evidence, status)
        kept = last_known(findings, evidence, self._events.last)

        reports = {name: machine.take_traffic() for name, machine in self._machines.items()}
        read_at = {name: machine.read_at for name, machine in self._machines.items()}
        # The machines' times are the loop's, but the timers need Unix time.
        to_unix_time = now - asyncio.get_running_loop().time()
        read_at_unix = {name: at + to_unix_time for name, at in read_at.items()}
        self._traffic.update(evidence, reports, now, read_at)
        snapshot = Snapshot(
            evidence=evidence,
            findings=(*findings, *map(as_last_known, kept)),
            flows=self._traffic.flows(),
            loads=self._traffic.loads(),
            nic_loads=self._traffic.nic_loads(),
            last_known=kept,
            last_subnets=last_subnets(evidence, self._events.last),
            notes=() if self._is_large else tuple(self._outcomes.notes),
            stuck_pods=tuple(stuck_pod_notes([*findings, *self._candidate_findings], evidence)),
            is_partly_checked=self._is_large,
        )

        components = (status["etcd"], status["controlplane"], *machines_of(status))
        restarts = {component["name"]: component.get("restarts", 0) for component in components}
        self._events.observe(snapshot, restarts, now)
        return Observation(
            cluster=status["name"],
            snapshot=snapshot,
            events=self._events.newest_first(),
            timers=timers(evidence, read_at_unix, status.get("not_ready_after_s", 0.0), now),
            interval_s=interval_s,
            stale=self._staleness(evidence),
            fault_counts=self._counts.texts,
        )

    def _judge_delays(self, status: ClusterStatus) -> None:
        """Decide which of the late machines, including the control plane, are silent."""
        self._check_host_load()
        now = asyncio.get_running_loop().time()
        delays = {}
        for component in machines_of(status):
            machine = self._machines.get(component["name"])
            if machine is not None and machine.has_request and not machine.error:
                limit_s = self._response_limit_s(component)
                has_responded = machine.state is not None
                delays[machine.name] = Delay(
                    machine.waited_s(), limit_s, has_responded, is_stopped=not limit_s
                )
        if not why_api_is_down(status):
            limit_s = self._response_limit_s(status["controlplane"])
            if delay := self._objects.delay(limit_s, now - self._watched_since):
                delays[API_SERVER] = delay._replace(is_stopped=not limit_s)
        self._verdict = self._lateness.judge(delays, len(self._machines) + 1, now)
        for name in self._machines.keys() & (self._verdict.silent | self._verdict.waiting):
            self._machines[name].mark_late()

    def _waiting(self, status: ClusterStatus) -> frozenset[str]:
        """Return the machines that are not silent, but are late or have yet to respond."""
        names = set(self._verdict.waiting)
        for name, machine in self._machines.items():
            if machine.state is None and not machine.error:
                names.add(name)
        if self._objects.is_loading and not why_api_is_down(status):
            names.add(API_SERVER)
        return frozenset(names - self._verdict.silent)

    def _evidence(
        self, status: ClusterStatus, waiting: frozenset[str], *, assume_silent: bool = False
    ) -> Evidence:
        """Combine the sources; ``assume_silent`` counts the ``waiting`` machines as silent."""
        # The state of each machine, or why it has none.  One that has yet to respond has no entry.
        states: dict[str, NodeState | str] = {}
        for component in machines_of(status):
            name = component["name"]
            if assume_silent and name in waiting:
                states[name] = waiting_text([name])
            elif state := why_down(component) or self._state_of(name):
                states[name] = state
        api_error = self._objects.error(self._response_limit_s(status["controlplane"]))
        if API_SERVER in waiting:
            api_error = "the API server has not responded yet"
        api_error = why_api_is_down(status) or api_error
        evidence = evidence_of(
            status, states, self._objects.objects(), api_error, self._objects.dns_logs
        )
        return with_journal(evidence, self._objects.journal).with_facts(
            journal_age_s=self._objects.journal_age_s(),
            dns_reviews=self._dns_reviews,
            api_tls_failure=self._objects.tls_failure,
            waiting=waiting,
        )

    def _state_of(self, name: str) -> NodeState | str | None:
        """Return why a running machine counts as silent, or else its newest state."""
        machine = self._machines[name]
        if name in self._verdict.silent:
            return f"{name} does not respond: its process is stopped or stuck"
        return machine.error or machine.state

    def _findings(self, evidence: Evidence, status: ClusterStatus) -> list[Finding]:
        """Return the findings, except those that blame a machine for which the map is waiting."""
        if not (waiting := evidence.waiting):
            return self._diagnose(evidence, status)
        # The diagnosis attributes to a silent machine whatever follows from its unknown state.
        findings = self._diagnose(self._evidence(status, waiting, assume_silent=True), status)
        findings = [each for each in findings if not _blames_delay(each, evidence)]
        if self._verdict.is_widespread:
            findings.append(widespread_finding(self._verdict.waiting))
        return findings

    def _diagnose(self, evidence: Evidence, status: ClusterStatus) -> list[Finding]:
        """Return the findings; one that may be transient counts only if it was seen before."""
        if evidence.api_error:
            # Old objects are drawn, but nothing is concluded from them.
            evidence = without_objects(evidence, evidence.api_error)
        checked = map(self._outcomes.with_tried_remedy, causes.diagnose(evidence))
        candidates = [with_full_remedy(finding, evidence) for finding in checked]
        earlier = self._candidate_findings
        if self._events.last:
            earlier = [*earlier, *self._events.last.findings]
        findings = causes.lasting(candidates, earlier)
        self._candidate_findings = candidates
        self._is_unconfirmed = len(findings) < len(candidates)
        if self._is_large:
            # A large cluster's states are too old and too brief for following flows.
            return [pointing_to_cause(finding, None, evidence) for finding in findings]
        if not self._rationing or self._rationing.take_round(self._outcomes.is_unconfirmed):
            self._outcomes.offer(evidence, status)
        findings = [each for each in findings if each.problem not in self._outcomes.harmless]
        findings = outcomes.joined(findings, self._outcomes.findings)
        return [self._outcomes.explained(finding, evidence) for finding in findings]

    def _staleness(self, evidence: Evidence) -> str:
        """Return the sentence that says which part of the picture is out of date, or ""."""
        if self._status.error:
            return f"The list of machines is the last known one: {self._status.error}"
        if evidence.api_error:
            return f"Pods and Services are the last known ones: {evidence.api_error}"
        if self._verdict.waiting:
            return waiting_text(self._verdict.waiting)
        return ""

    def _response_limit_s(self, component: ComponentStatus) -> float:
        """Return how long a response of a component may take."""
        # A "slow" fault stops the process for this long at a time.
        pause_s = component.get("pause_s", 0.0)
        pid = component.get("pid")
        if pid and not pause_s and is_suspended(pid):
            return 0.0
        return pace.silent_after_s(len(self._machines), is_busy=self._is_host_busy) + pause_s

    def _check_host_load(self) -> None:
        machines = self._machines.values()
        late = [
            machine for machine in machines if machine.has_request or machine.misses_heartbeat()
        ]
        self._is_host_busy = len(late) > pace.MAX_LATE_MACHINES

    async def _pause_for_interval(
        self, started: float, interval_s: float, refresh: asyncio.Event
    ) -> None:
        """Wait for one interval; with rationing, for several while the cluster is quiet."""
        loop = asyncio.get_running_loop()
        await _wait_for_all([refresh], started + interval_s - loop.time())
        if self._rationing is None:
            return
        end = started + self._rationing.quiet_interval_s
        while loop.time() < end and not refresh.is_set() and not self._changed.is_set():
            await _wait_for_all([refresh], interval_s)

    async def _pause_until_change(
        self, started: float, interval_s: float, refresh: asyncio.Event
    ) -> None:
        """Wait for the long interval of a large cluster, which ends early if something changes."""
        loop = asyncio.get_running_loop()
        end = started + interval_s
        if self._is_unconfirmed:
            end = min(end, started + pace.CONFIRM_AFTER_S)
        if self._events.last and self._events.last.evidence.waiting:
            end = min(end, started + WAITING_INTERVAL_S)
        status_read_at = loop.time()
        while loop.time() < end and not refresh.is_set() and not self._changed.is_set():
            await _wait_for_all([self._changed], min(end - loop.time(), pace.CONFIRM_AFTER_S))
            self._check_heartbeats()
            # No machine reports an injected fault; it shows only in the status.
            is_status_due = loop.time() >= status_read_at + pace.STATUS_INTERVAL_S
            if is_status_due and not self._changed.is_set():
                status_read_at = loop.time()
                status = await self._read_status()
                if status["topology"] != self._topology:
                    break
        # Constant changes must not cause constant polls.
        cost_s = self._own_cost_s + self._responses_cost_s
        self._no_early_poll_until = pace.next_early_poll(self._no_early_poll_until, started, cost_s)
        await _wait_for_all([refresh], self._no_early_poll_until - loop.time())

    def _check_heartbeats(self) -> None:
        """Query the machines that miss their heartbeats, and report a change if one is late."""
        self._check_host_load()
        if not self._status.newest:
            return
        for component in machines_of(self._status.newest):
            machine = self._machines.get(component["name"])
            if machine is None or machine.name in self._unheard or not machine.misses_heartbeat():
                continue
            limit_s = self._response_limit_s(component)
            # A busy host delays many heartbeats, and querying all those would make that worse.
            if machine.quiet_for_s() > limit_s / 2 and not machine.has_changed:
                machine.request_state()
            if machine.error or machine.waited_s() > limit_s:
                self._changed.set()

    async def _sweep(self) -> None:
        """Read the machines of a large cluster in turn, for what changes without a report."""
        while True:
            if not self._is_large:
                await asyncio.sleep(pace.MIN_SWEEP_S)
                continue
            machines = list(self._machines.values())
            step_s = pace.sweep_s(len(machines)) / len(machines)
            for machine in machines:
                await asyncio.sleep(step_s)
                if not machine.has_changed and not self._is_host_busy:
                    machine.request_state()

    async def _review_dns(self) -> None:
        """Check the answers of cluster DNS periodically; a problem must be seen twice."""
        loop = asyncio.get_running_loop()
        pause_s = DNS_INTERVAL_S
        previous: dict[str, DnsReview] = {}
        while True:
            await asyncio.sleep(pause_s)
            is_unconfirmed = previous != self._dns_reviews
            if self._rationing and not self._rationing.take_review(is_unconfirmed):
                continue
            status, snapshot = self._status.newest, self._events.last
            if not status or not snapshot or snapshot.evidence.api_error:
                continue
            started = loop.time()
            reviews = await dns_reviews(snapshot.evidence, status, self._transport)
            confirmed = {
                pod: review for pod, review in reviews.items() if review == previous.get(pod)
            }
            if confirmed != self._dns_reviews:
                self._changed.set()
            self._dns_reviews = confirmed
            previous = reviews
            pause_s = max(DNS_INTERVAL_S, (loop.time() - started) / DNS_TIME_SHARE)


def _blames_delay(finding: Finding, evidence: Evidence) -> bool:
    """Return whether a finding only says that a machine is down for which the map is waiting."""
    return finding.kind == FindingKind.MACHINE_DOWN and finding.node in evidence.waiting


async def _wait_for_all(events: Iterable[asyncio.Event], timeout_s: float) -> None:
    """Return when all events are set, or after the timeout."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            for event in events:
                await event.wait()
