"""``podwire trace --matrix``: probes between all pods of a namespace, or between all nodes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.client.status import check_node, machines_of
from podwire.emulator.diagnosis.core.exchanges import result_of
from podwire.emulator.diagnosis.core.families import only, pod_in, service_in
from podwire.emulator.diagnosis.core.matrix import Column, Matrix, columns, is_running, verdict
from podwire.emulator.diagnosis.gather import versions_of, why_down
from podwire.emulator.diagnosis.targets import Targets, addresses_of
from podwire.emulator.host.control.node import NodeClient, OutdatedNodeError
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.client.meta import service_versions
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, PODS, SERVICES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

MAX_SOURCES: Final = 32
MAX_TARGETS: Final = 64
# Sources that probe at the same time; with MAX_TARGETS, this bounds a node's planned pings.
MAX_PARALLEL: Final = 8
# Long enough for a retransmitted SYN on a slow link; all probes of a source wait together.
TIMEOUT_S: Final = 3.0


async def trace_matrix(
    api: RestClient,
    status: ClusterStatus,
    *,
    namespace: str = "default",
    nodes: bool = False,
    timeout_s: float | None = None,
    version: int = 0,
    transport: Connector = UNIX_SOCKETS,
) -> Matrix:
    """Probe the Services and pods of a namespace from its pods, or all machines from each other.

    Without a ``version``, the probes have the cluster's primary IP version.
    """
    version = version or versions_of(status)[0]
    if version not in versions_of(status) and not (nodes and version == 4):
        raise UsageError(f"the cluster has no IPv{version}; start one with '--ip-family dual'")
    machines = {each["name"]: each for each in machines_of(status)}
    is_supervised = status["supervisor"] is not None
    notes = []
    if nodes:
        sources = [
            (name, name, ip)
            for name, each in machines.items()
            for ip in only(addresses_of(status, each), version)
        ]
        targets = [Column(name, (ip,), 0) for name, _, ip in sources]
    else:
        if why := why_down(status["controlplane"]):
            raise PodwireError(f"only nodes can be traced: {why}")
        services, slices, listed = await asyncio.gather(
            *(api.list(each, namespace) for each in (SERVICES, ENDPOINTSLICES, PODS))
        )
        pods = [*filter(is_running, (pod_in(each, version) for each in listed.items))]
        if not pods:
            raise UsageError(f"namespace {namespace!r} has no running pods")
        if idle := len(listed.items) - len(pods):
            notes.append(f"pods that are not running are omitted: {idle}")
        machine = Targets(api, status, namespace).machine
        sources = [
            (pod["metadata"]["name"], machine(pod["spec"]["nodeName"]), pod["status"]["podIP"])
            for pod in pods
        ]
        served = [service_in(e, version) for e in services.items if version in service_versions(e)]
        if others := sum(
            bool(e["spec"].get("ipFamilies"))
            for e in services.items
            if version not in service_versions(e)
        ):
            notes.append(f"Services without IPv{version} are omitted: {others}")
        own = [each for each in slices.items if each.get("addressType") == f"IPv{version}"]
        targets = list(columns(served, own, pods))
    for what, count, limit in (
        ("sources", len(sources), MAX_SOURCES),
        ("targets", len(targets), MAX_TARGETS),
    ):
        if count > limit:
            notes.append(f"only the first {limit} of {count} {what} were probed")
    sources, targets = sources[:MAX_SOURCES], targets[:MAX_TARGETS]
    turns = asyncio.Semaphore(MAX_PARALLEL)

    async def row(name: str, node: str, ip: str) -> dict[str, str]:
        try:
            if node not in machines:
                raise PodwireError(f"{node} is not a machine of this cluster")
            async with turns:
                await check_node(machines[node], transport, is_supervised=is_supervised)
                return await _row(machines[node], ip, targets, timeout_s or TIMEOUT_S, transport)
        except OutdatedNodeError:
            raise
        except PodwireError as error:
            notes.append(f"{name} sent nothing: {error}")
            return {each.label: "not-sent" for each in targets}

    rows = await asyncio.gather(*(row(*each) for each in sources))
    names = tuple(name for name, _, _ in sources)
    labels = tuple(each.label for each in targets)
    return Matrix(names, labels, dict(zip(names, rows, strict=True)), tuple(notes))


async def _row(
    machine: ComponentStatus,
    ip: str,
    targets: Sequence[Column],
    timeout_s: float,
    transport: Connector,
) -> dict[str, str]:
    async with NodeClient(machine["control"], transport) as node:
        plans = [
            await node.probe_plan(ip, address, each.port)
            for each in targets
            for address in each.addresses
        ]
        results = map(result_of, await node.probe_all(plans, timeout_s))
    return {each.label: verdict([next(results) for _ in each.addresses]) for each in targets}
