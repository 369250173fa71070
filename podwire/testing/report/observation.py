"""Reads a cluster's state for a report, within a deadline and whatever has failed."""

from __future__ import annotations

import asyncio
import contextlib
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import machines_of
from podwire.cluster.faults.count_display import describe_count
from podwire.cluster.faults.counts import fault_counts
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.images import with_pulls_merged
from podwire.diagnosis.core.stuck_pods import grouped, stuck_pod_notes
from podwire.diagnosis.gather import gather
from podwire.diagnosis.lasting_findings import look, settled_findings
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.denials import Denial, recent_denials
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import NETWORKPOLICIES, PODS, SERVICES
from podwire.emulator.net.faults import LinkFault
from podwire.testing.journal import cluster_time
from podwire.testing.report.containers import failing_containers

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_state import DroppedFlow
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.responses import WatchEvent
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines
    from podwire.testing.journal import Journal

# For the diagnosis, which may wait twice for a silent machine, and for any other step.
DIAGNOSIS_TIMEOUT_S: Final = 12.0
STEP_TIMEOUT_S: Final = 4.0
MAX_CONTAINERS: Final = 5


@dataclass
class Observation:
    """A cluster at one moment; ``gaps`` lists what could not be read."""

    # Unix time, on the cluster's clock.
    at: float
    # Such as "when TimeoutError ended cut()"; "" for the observation after the test.
    occasion: str = ""
    evidence: Evidence = field(default_factory=Evidence)
    # The problems, and then the notes on stuck pods and on calls that keep failing.
    findings: list[Finding] = field(default_factory=list)
    faults: list[str] = field(default_factory=list)
    # By machine.
    drops: dict[str, list[DroppedFlow]] = field(default_factory=dict)
    # By a container's name, and then by the description of its run.
    logs: dict[str, dict[str, str]] = field(default_factory=dict)
    # The recent changes of objects, by kind, the oldest first.
    changes: dict[str, list[WatchEvent]] = field(default_factory=dict)
    # The requests that RBAC has denied since the test began.
    denials: list[Denial] = field(default_factory=list)
    gaps: list[str] = field(default_factory=list)

    @contextlib.asynccontextmanager
    async def reading(self, what: str, timeout_s: float = STEP_TIMEOUT_S) -> AsyncGenerator[None]:
        """Turn any error of the block into a gap: it must not hide the test's own failure."""
        try:
            async with asyncio.timeout(timeout_s):
                yield
        except Exception as error:
            silent = isinstance(error, TimeoutError) and f"no response within {timeout_s:g} s"
            self.gaps.append(f"{what}: {silent or str(error) or type(error).__name__}")


async def observe(machines: Machines, journal: Journal, occasion: str = "") -> Observation:
    """Read the cluster's state; with an ``occasion``, the test is waiting, so read less."""
    seen = Observation(cluster_time(), occasion)
    async with (
        seen.reading("the cluster", DIAGNOSIS_TIMEOUT_S + 3 * STEP_TIMEOUT_S),
        machines.client() as api,
    ):
        async with asyncio.timeout(STEP_TIMEOUT_S):
            status = await machines.status()
        steps = [
            _diagnose(seen, machines, api, journal.started_at),
            _faults(seen, machines, api, status),
        ]
        steps += [
            _drops(seen, machines, each["name"], each["control"])
            for each in machines_of(status)
            if not each.get("fault")
        ]
        if not occasion and not status["controlplane"].get("fault"):
            kinds = (PODS, SERVICES, NETWORKPOLICIES)
            steps += [_changes(seen, api, each, journal.revision) for each in kinds]
            steps.append(_denials(seen, api, journal.started_at))
        await asyncio.gather(*steps)
    return seen


async def _diagnose(seen: Observation, machines: Machines, api: RestClient, since: float) -> None:
    async with seen.reading("the diagnosis", DIAGNOSIS_TIMEOUT_S):
        if seen.occasion:
            status = await machines.status()
            seen.evidence = await gather(api, status, machines.transport)
            found, _ = await look(seen.evidence, status, machines.transport)
        else:
            found, seen.evidence = await settled_findings(api, machines.status, machines.transport)
            found = with_pulls_merged(found)
        problems = [each for each in found if not each.is_note]
        calls = [each for each in found if each.kind == FindingKind.FAILING_CALL]
        # A report omits the other notes, so they cover no pod.
        stuck = grouped(stuck_pod_notes(problems, seen.evidence))
        seen.findings = [*problems, *stuck, *calls]
    if seen.evidence.api_error:
        seen.gaps.append(f"pods and events: {seen.evidence.api_error}")

    async def read(namespace: str, pod: str, name: str, runs: dict[str, bool]) -> None:
        logs = seen.logs[f"{namespace}/{pod}, container {name}"] = {}
        async with seen.reading(f"the log of {namespace}/{pod}"):
            for run, is_previous in runs.items():
                logs[run] = await machines.logs(api, namespace, pod, name, is_previous)

    failing = [*failing_containers(seen.evidence.all("Pod"), since)]
    await asyncio.gather(*(read(*each) for each in failing[:MAX_CONTAINERS]))
    if len(failing) > MAX_CONTAINERS:
        seen.gaps.append(f"the logs of {len(failing) - MAX_CONTAINERS} more failing containers")


async def _faults(
    seen: Observation, machines: Machines, api: RestClient, status: ClusterStatus
) -> None:
    async with seen.reading("the active faults"):
        faults = (await machines.injector(api)).faults()
        # A report lists only the faults that are active after the test.
        counts = await fault_counts(status, machines.transport, () if seen.occasion else faults)
        for each in faults:
            count = counts.get(each) if isinstance(each, LinkFault) else None
            matched = f"; it {describe_count(count, is_active=True)}" if count else ""
            seen.faults.append(f"{each}{matched}")


async def _denials(seen: Observation, api: RestClient, since: float) -> None:
    async with seen.reading("the denied requests"):
        seen.denials = [each for each in await recent_denials(api) if each.time >= since]


async def _drops(seen: Observation, machines: Machines, name: str, address: str) -> None:
    async with (
        seen.reading(f"the drops of {name}"),
        NodeClient(address, machines.transport) as node,
    ):
        seen.drops[name] = await node.drops()
        seen.faults += [f"{name}: {each}" for each in (await node.status())["faults"]]


async def _changes(seen: Observation, api: RestClient, resource: Resource, revision: int) -> None:
    """Replay the API server's watch cache, which still has the objects that were deleted."""
    found = seen.changes[resource.kind] = []

    async def replay(version: str) -> None:
        watch = api.watch(resource, resource_version=version, timeout_s=1, bookmarks=False)
        async with watch as batches:
            async for batch in batches:
                found.extend(batch)

    async with seen.reading(f"deleted {resource.kind} objects"):
        try:
            await replay(str(max(revision, 1)))
        except ApiError as error:
            oldest = re.search(r"too old resource version: \d+ \((\d+)\)", str(error))
            if oldest is None:
                raise
            await replay(oldest[1])
