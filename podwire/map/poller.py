"""Observes a cluster whenever it changes, and diagnoses what it sees.

The map matters most when a part of the cluster is broken, so a poll never depends on any one part.
Background tasks keep the newest value of each source: the ``status``, the API's ``objects``, the
state of each of the ``machines``, the ``outcomes`` of flows, and the ``fault_counts``.  A poll
requests fresh values, waits a short time for them, and then works with whatever it has.  A late
response counts for the next poll, and ``core.lateness`` decides whether a late machine is silent.

Each source reports when it has changed.  Between polls, the poller only follows the traffic, which
needs no diagnosis, and looks for machines that have stopped reporting.  See also ``core.pace``.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from dataclasses import replace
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
from podwire.map.core.scene.wire import BUSY_BYTES_PER_S
from podwire.map.core.schedule import Schedule
from podwire.map.core.snapshot import Snapshot
from podwire.map.core.timers import timers
from podwire.map.core.traffic import Traffic
from podwire.map.fault_counts import WatchedCounts
from podwire.map.machines import WatchedMachine
from podwire.map.objects import WatchedObjects
from podwire.map.outcomes import WatchedOutcomes
from podwire.map.status import WatchedStatus

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.dns_review import DnsReview
    from podwire.emulator.host.control.node_state import NodeReport, NodeState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.map.core.events import EventLog

# The first poll waits this much longer, because nodes load code and all objects are listed.
FIRST_POLL_EXTRA_S: Final = 3.0
# A review of cluster DNS costs its nodes time for each Service, so it gets a bounded share.
DNS_INTERVAL_S: Final = 2.0
DNS_TIME_SHARE: Final = 0.02
# The rates are updated this long after the first report of traffic, so that the next reports, which
# follow at the same interval as the updates, are not just too late for them.
_TRAFFIC_LAG_S: Final = 0.1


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
        slowdown: int = 1,
        shared_objects: WatchedObjects | None = None,
    ) -> None:
        self._transport = transport
        self._group = group
        self._events = events
        self._clock = clock
        self._schedule = Schedule(slowdown)

        # A source sets the first to end a pause, and the second if new rates are not enough.
        self._is_woken = asyncio.Event()
        self._needs_poll = False
        # Set by ``refresh``, which also skips the least interval between polls.
        self._is_refreshing = asyncio.Event()
        self._status = WatchedStatus(status, group, self._changed)
        self._objects = shared_objects or WatchedObjects(api)
        self._objects.on_change = self._object_changed
        self._owns_objects = shared_objects is None
        # The pod network whose objects are watched, the task that does so, and when it started.
        self._network: str | None = None
        self._objects_task: asyncio.Task[None] | None = None
        self._watched_since = 0.0
        self._outcomes = WatchedOutcomes(transport, self._request_poll, slowdown)
        self._counts = WatchedCounts(transport, group)
        self._machines: dict[str, WatchedMachine] = {}
        self._machine_tasks: dict[str, asyncio.Task[None]] = {}
        self._dns_reviews: dict[str, DnsReview] = {}
        self._needs_dns_review = asyncio.Event()

        # What the last poll saw.
        self._observation: Observation | None = None
        self._lateness = Lateness()
        self._verdict = Verdict()
        self._recently_read: set[str] = set()
        self._candidate_findings: list[Finding] = []
        # Whether some of these findings are not shown until a second poll confirms them.
        self._is_unconfirmed = False
        self._traffic = Traffic(clock())
        self._traffic_due_at = 0.0

        # The loop's time at the start of the last step, and the time that it and its frames took.
        self._step_at = -math.inf
        self._cost_s = 0.0
        # When the last poll started, and when the last observation was made.
        self._polled_at = -math.inf
        self._shown_at = -math.inf
        self._is_host_busy = False

    def add_cost(self, seconds: float) -> None:
        """Count time that was spent on the last observation towards the next pause."""
        self._cost_s += seconds

    def refresh(self) -> None:
        """End the pause, and recheck the cluster."""
        self._is_refreshing.set()
        self._request_poll()

    async def step(self, has_selection: bool) -> Observation | None:
        """Return a new observation, or None if the last one still holds.

        ``has_selection`` says whether a viewer sees details.  Raises PodwireError if the cluster's
        status was never available.
        """
        self._step_at = now = asyncio.get_running_loop().time()
        self._cost_s = 0.0
        last, status = self._observation, self._status.newest
        if last is None or status is None:
            return await self._poll(is_recheck=True)
        self._check_reports(status)
        is_recheck = self._is_refreshing.is_set()
        is_recheck |= self._schedule.is_recheck_due(now, has_timers=bool(last.timers))
        if is_recheck or self._needs_poll or self._schedule.are_failures_due(now):
            return await self._poll(is_recheck=is_recheck)

        self._counts.request(status)
        snapshot = self._with_traffic(last.snapshot)
        if not self._is_worth_showing(snapshot, last, has_selection):
            return None
        self._shown_at = now
        self._observation = replace(last, snapshot=snapshot, fault_counts=self._counts.texts)
        return self._observation

    def _is_worth_showing(self, new: Snapshot, last: Observation, has_selection: bool) -> bool:
        """Return whether new rates or counts call for a frame."""
        if self._traffic.has_packets or self._counts.texts != last.fault_counts:
            return True
        old = last.snapshot
        if _notable_traffic(new) != _notable_traffic(old):
            return True
        # Only details show the trickle of an idle machine.
        is_fading = new.flows != old.flows or (has_selection and new.nic_loads != old.nic_loads)
        return is_fading and self._step_at >= self._shown_at + pace.FADING_INTERVAL_S

    async def pause(self, min_interval_s: float) -> None:
        """Wait until a poll is needed, or it is time to look at the machines' reports."""
        loop = asyncio.get_running_loop()
        await _wait_for_all([self._is_woken], self._next_step_at() - loop.time())
        if self._is_woken.is_set() and not self._needs_poll:
            await asyncio.sleep(_TRAFFIC_LAG_S)
        self._is_woken.clear()
        # Constant changes must leave the CPU to the cluster for at least half of the time.
        end = max(
            self._polled_at + pace.MIN_INTERVAL_S,
            self._step_at + max(min_interval_s, 2 * self._cost_s),
        )
        if end > loop.time():
            await _wait_for_all([self._is_refreshing], end - loop.time())

    def _next_step_at(self) -> float:
        """Return when to step if nothing is reported: for new rates, or an overdue machine."""
        interval_s = pace.report_interval_s(len(self._machines))
        if self._traffic.has_packets:
            return self._traffic_due_at
        if self._counts.texts or self._is_host_busy:
            return self._step_at + interval_s / 2
        alive = (each for each in self._machines.values() if each.state and not each.has_request)
        overdue_at = min((each.overdue_at for each in alive), default=math.inf)
        return max(self._step_at + interval_s / 4, min(self._step_at + interval_s, overdue_at))

    async def _poll(self, *, is_recheck: bool) -> Observation:
        """Read the machines that have changed, or for a recheck others too, and diagnose."""
        loop = asyncio.get_running_loop()
        self._polled_at = self._shown_at = loop.time()
        self._is_refreshing.clear()
        is_first = self._status.newest is None
        status = await self._status.read(pace.response_timeout_s(len(self._machines)))
        if is_first:
            self._start_tasks()
        if status["network"] != self._network:
            self._watch_objects(status["network"])
        self._update_connections(status)
        self._counts.request(status)
        await self._read_machines(status, is_first=is_first, is_recheck=is_recheck)
        self._needs_poll = False
        self._is_woken.clear()
        if is_first:
            # The first lists of objects are no change of the cluster.
            self._schedule.forget_changes()
        if is_recheck:
            self._schedule.rechecked(loop.time())

        started = loop.time()
        # The map does not know which cluster the viewer's shell has selected.
        with suggesting_for(status["name"]):
            self._observation = observation = self._observe(status)
        # What has changed during this poll, or awaits confirmation, needs another one.
        is_behind = any(machine.has_unread_change for machine in self._machines.values())
        if is_behind or self._is_unconfirmed or self._status.newest is not status:
            self._request_poll()
        await asyncio.sleep(0)  # the loop's time may be cached
        self.add_cost(loop.time() - started)
        return observation

    @property
    def _follows_flows(self) -> bool:
        return len(self._machines) <= pace.MAX_FOLLOWED_MACHINES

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
        self._group.create_task(self._status.run(self._transport), name="map.topology")
        self._group.create_task(self._review_dns(), name="map.dns")

    def _request_poll(self) -> None:
        self._needs_poll = True
        self._is_woken.set()

    def _changed(self) -> None:
        self._schedule.changed(asyncio.get_running_loop().time())
        self._request_poll()

    def _machine_reported(self, report: NodeReport) -> None:
        if report["has_changed"]:
            self._changed()
        if report["conversations"] and not self._traffic.has_packets:
            self._is_woken.set()
        if report["has_failures"]:
            self._schedule.failed()

    def _object_changed(self, node: str) -> None:
        self._changed()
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
                name,
                address,
                self._transport,
                on_report=self._machine_reported,
                notify=self._request_poll,
            )
            self._machines[name] = machine
            self._machine_tasks[name] = self._group.create_task(
                machine.run(len(addresses)), name=f"map.machine.{name}"
            )

    async def _read_machines(
        self, status: ClusterStatus, *, is_first: bool, is_recheck: bool
    ) -> None:
        """Request the states of some machines, and wait a short time for the responses."""
        machines = [*self._machines.values()] if is_first else self._choose_machines(is_recheck)
        self._recently_read = {machine.name for machine in machines}
        responses = [machine.replied for machine in machines if machine.request_state()]
        timeout_s = pace.response_timeout_s(len(self._machines), len(responses))
        if is_first:
            timeout_s += FIRST_POLL_EXTRA_S
            if not why_api_is_down(status):
                responses.append(self._objects.has_result)
        await _wait_for_all([*responses, self._counts.is_idle], timeout_s)

    def _choose_machines(self, is_recheck: bool) -> list[WatchedMachine]:
        """Return the machines that a poll reads, starting with those that have waited longest."""
        doubted: set[str] = set()
        if self._is_unconfirmed:
            # A finding lasts only if a second reading has it too.
            doubted = self._recently_read | {each.node for each in self._candidate_findings}
        free = [machine for machine in self._machines.values() if not machine.has_request]
        free.sort(key=lambda machine: (not machine.has_changed, machine.read_at))
        chosen = [each for each in free if is_recheck or each.has_changed or each.name in doubted]
        return chosen[: pace.MAX_READ_MACHINES]

    def _update_traffic(self, evidence: Evidence) -> None:
        """Add the machines' reports to the rates, which are steady with one from each machine."""
        now = asyncio.get_running_loop().time()
        if self._traffic.has_packets and now < self._traffic_due_at - _TRAFFIC_LAG_S / 2:
            return
        self._traffic_due_at = now + pace.report_interval_s(len(self._machines)) / 2
        reports = {name: machine.take_traffic() for name, machine in self._machines.items()}
        readings = {}
        for name, machine in self._machines.items():
            if machine.reading and name in evidence.nodes:
                readings[name] = machine.reading
        self._traffic.update(evidence, reports, self._clock(), readings)

    def _with_traffic(self, snapshot: Snapshot) -> Snapshot:
        """Return a snapshot with the rates after the machines' newest reports."""
        self._update_traffic(snapshot.evidence)
        return replace(
            snapshot,
            flows=self._traffic.flows(),
            loads=self._traffic.loads(),
            nic_loads=self._traffic.nic_loads(),
        )

    def _observe(self, status: ClusterStatus) -> Observation:
        """Derive everything that the viewers see from the newest values of the sources."""
        self._judge_delays(status)
        waiting = self._waiting(status)
        evidence = self._evidence(status, waiting)
        now = self._clock()
        findings = self._findings(evidence, status)
        kept = last_known(findings, evidence, self._events.last)

        # The machines' times are the loop's, but the timers need Unix time.
        to_unix_time = now - asyncio.get_running_loop().time()
        read_at = {name: each.read_at + to_unix_time for name, each in self._machines.items()}
        snapshot = Snapshot(
            evidence=evidence,
            findings=(*findings, *map(as_last_known, kept)),
            last_known=kept,
            last_subnets=last_subnets(evidence, self._events.last),
            notes=tuple(self._outcomes.notes) if self._follows_flows else (),
            stuck_pods=tuple(stuck_pod_notes([*findings, *self._candidate_findings], evidence)),
            is_partly_checked=not self._follows_flows,
        )
        snapshot = self._with_traffic(snapshot)

        components = (status["etcd"], status["controlplane"], *machines_of(status))
        restarts = {component["name"]: component.get("restarts", 0) for component in components}
        self._events.observe(snapshot, restarts, now)
        return Observation(
            cluster=status["name"],
            snapshot=snapshot,
            events=self._events.newest_first(),
            timers=timers(evidence, read_at, status.get("not_ready_after_s", 0.0), now),
            interval_s=pace.report_interval_s(len(self._machines)) / 2,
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
        if self._objects.is_awaited and not why_api_is_down(status):
            limit_s = self._response_limit_s(status["controlplane"])
            if delay := self._objects.delay(limit_s, now - self._watched_since):
                delays[API_SERVER] = delay._replace(is_stopped=not limit_s)
        self._verdict = self._lateness.judge(delays, len(self._machines) + 1, now)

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
        now = asyncio.get_running_loop().time()
        is_round_due = self._schedule.take_round(now, is_unconfirmed=self._outcomes.is_unconfirmed)
        if is_round_due:
            self._needs_dns_review.set()
        if not self._follows_flows:
            return [pointing_to_cause(finding, None, evidence) for finding in findings]
        if is_round_due:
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
        """Return how long a component's response may take; 0 if its process is stopped."""
        # A "slow" fault stops the process for this long at a time.
        pause_s = component.get("pause_s", 0.0)
        pid = component.get("pid")
        if pid and not pause_s and is_suspended(pid):
            return 0.0
        return pace.silent_after_s(len(self._machines), is_busy=self._is_host_busy) + pause_s

    def _check_host_load(self) -> None:
        machines = self._machines.values()
        late = [machine for machine in machines if machine.has_request or machine.misses_report()]
        self._is_host_busy = len(late) > pace.MAX_LATE_MACHINES

    def _check_reports(self, status: ClusterStatus) -> None:
        """Query the machines that have stopped reporting; a new verdict on them is a change."""
        self._check_host_load()
        # A busy host delays many reports, and querying all those machines would make that worse.
        patience_s = pace.silent_after_s(len(self._machines), is_busy=True) / 2
        for machine in self._machines.values():
            is_excused = self._is_host_busy and machine.quiet_for_s() < patience_s
            if machine.error or (machine.misses_report() and not is_excused):
                machine.request_state()
        verdict = self._verdict
        self._judge_delays(status)
        if self._verdict != verdict:
            self._changed()

    async def _review_dns(self) -> None:
        """Check the answers of cluster DNS with each round; a problem must be seen twice."""
        loop = asyncio.get_running_loop()
        previous: dict[str, DnsReview] = {}
        while True:
            await self._needs_dns_review.wait()
            self._needs_dns_review.clear()
            status, snapshot = self._status.newest, self._events.last
            if not status or not snapshot or snapshot.evidence.api_error:
                continue
            started = loop.time()
            reviews = await dns_reviews(snapshot.evidence, status, self._transport)
            confirmed = {
                pod: review
                for pod, review in reviews.items()
                if review == previous.get(pod) or not _has_problem(review)
            }
            if confirmed != self._dns_reviews:
                self._request_poll()
            if confirmed != reviews:
                self._needs_dns_review.set()
            self._dns_reviews = confirmed
            previous = reviews
            await asyncio.sleep(max(DNS_INTERVAL_S, (loop.time() - started) / DNS_TIME_SHARE))


def _notable_traffic(snapshot: Snapshot) -> object:
    """Return the flows and the loads, without the rates that are too low to matter."""
    flows = [
        flow
        if flow.bytes_per_s >= BUSY_BYTES_PER_S
        else flow._replace(packets_per_s=0, bytes_per_s=0)
        for flow in snapshot.flows
    ]
    loads = [
        load for load in snapshot.loads if load.bytes_per_s >= BUSY_BYTES_PER_S or load.drops_per_s
    ]
    nic_loads = [load for load in snapshot.nic_loads if load.bytes_per_s >= BUSY_BYTES_PER_S]
    return flows, loads, nic_loads


def _has_problem(review: DnsReview) -> bool:
    return bool(review["reason"] or review["captures"] or review["ignored"])


def _blames_delay(finding: Finding, evidence: Evidence) -> bool:
    """Return whether a finding only says that a machine is down for which the map is waiting."""
    return finding.kind == FindingKind.MACHINE_DOWN and finding.node in evidence.waiting


async def _wait_for_all(events: Iterable[asyncio.Event], timeout_s: float) -> None:
    """Return when all events are set, or after the timeout."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            for event in events:
                await event.wait()
