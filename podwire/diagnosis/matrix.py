"""``podwire trace --matrix``: probes between all pods of a namespace, or between all nodes.

Each source sends one probe to each target, and no steps are recorded.  ``core/probes/matrix.py``
chooses the columns and renders the result.
"""

from __future__ import annotations

import asyncio
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.client.status import addresses_of, check_node, machines_of
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.families import objects_in, only
from podwire.diagnosis.core.packets.exchanges import result_of
from podwire.diagnosis.core.probes.matrix import (
    Column,
    Matrix,
    columns,
    is_running,
    verdict,
)
from podwire.diagnosis.gather import versions_of, why_api_is_down
from podwire.diagnosis.samples import SampleMarker
from podwire.diagnosis.targets import Targets
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import service_versions
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, PODS, SERVICES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

MAX_SOURCES: Final = 32
MAX_TARGETS: Final = 64
# Sources that probe at the same time; with MAX_TARGETS, this bounds a node's planned pings.
MAX_PARALLEL: Final = 8
# Long enough for a retransmitted SYN on a slow link; all probes of a source wait together.
TIMEOUT_S: Final = 3.0


class _Source(NamedTuple):
    """A pod or machine that sends the probes of one row from the machine ``node``."""

    name: str
    node: str
    ip: str


class _Axes(NamedTuple):
    """The rows and columns of a matrix, and notes on what they omit."""

    sources: list[_Source]
    targets: list[Column]
    notes: list[str]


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
    # Machines have IPv4 addresses in every cluster.
    if version not in versions_of(status) and not (nodes and version == 4):
        raise UsageError(f"the cluster has no IPv{version}; start one with '--ip-family dual'")
    if nodes:
        axes = _machine_axes(status, version)
    else:
        axes = await _pod_axes(api, status, namespace, version)
    sources, targets, notes = _within_limits(axes)
    machines = {machine["name"]: machine for machine in machines_of(status)}
    is_supervised = status["supervisor"] is not None
    slots = asyncio.Semaphore(MAX_PARALLEL)
    marker = SampleMarker(status, transport)

    async def row(source: _Source) -> dict[str, str]:
        try:
            machine = machines.get(source.node)
            if machine is None:
                raise PodwireError(f"{source.node} is not a machine of this cluster")
            async with slots:
                await check_node(machine, transport, is_supervised=is_supervised)
                async with NodeClient(machine["control"], transport) as client:
                    return await _probe_row(
                        client, marker, source.ip, targets, timeout_s or TIMEOUT_S
                    )
        except PodwireError as error:
            notes.append(f"{source.name} sent nothing: {error}")
            return {target.label: "not-sent" for target in targets}

    rows = await asyncio.gather(*map(row, sources))
    names = tuple(source.name for source in sources)
    labels = tuple(target.label for target in targets)
    return Matrix(names, labels, dict(zip(names, rows, strict=True)), tuple(notes))


def _machine_axes(status: ClusterStatus, version: int) -> _Axes:
    """Return the axes for pings between all machines."""
    axes = _Axes(sources=[], targets=[], notes=[])
    for name, addresses in addresses_of(status).items():
        for ip in only(addresses, version):
            axes.sources.append(_Source(name, node=name, ip=ip))
            axes.targets.append(Column(name, (ip,), port=0))
    return axes


async def _pod_axes(api: RestClient, status: ClusterStatus, namespace: str, version: int) -> _Axes:
    """Return the axes for probes from the running pods of a namespace to its Services and pods."""
    if why := why_api_is_down(status):
        raise PodwireError(f"only nodes can be traced: {why}")
    kinds = SERVICES, ENDPOINTSLICES, PODS
    lists = await asyncio.gather(*(api.list(kind, namespace) for kind in kinds))
    objects = {kind.kind: listed.items for kind, listed in zip(kinds, lists, strict=True)}
    evidence = Evidence(objects=objects_in(objects, version))
    notes = []

    pods = list(filter(is_running, evidence.all("Pod")))
    if not pods:
        raise UsageError(f"namespace {namespace!r} has no running pods")
    if not_running := len(objects["Pod"]) - len(pods):
        notes.append(f"pods that are not running are omitted: {not_running}")
    names = Targets(api, status, namespace)
    sources = []
    for pod in pods:
        node = names.machine(pod["spec"]["nodeName"])
        sources.append(_Source(name_of(pod), node, pod["status"]["podIP"]))

    services = [service for service in evidence.all("Service") if service["spec"].get("clusterIP")]
    served = [service for service in services if version in service_versions(service)]
    if of_other_version := len(services) - len(served):
        notes.append(f"Services without IPv{version} are omitted: {of_other_version}")
    return _Axes(sources, list(columns(served, pods, evidence)), notes)


def _within_limits(axes: _Axes) -> _Axes:
    """Cut off the rows and columns beyond the limits, and add notes about them."""
    notes = list(axes.notes)
    if len(axes.sources) > MAX_SOURCES:
        notes.append(f"only the first {MAX_SOURCES} of {len(axes.sources)} sources were probed")
    if len(axes.targets) > MAX_TARGETS:
        notes.append(f"only the first {MAX_TARGETS} of {len(axes.targets)} targets were probed")
    return _Axes(axes.sources[:MAX_SOURCES], axes.targets[:MAX_TARGETS], notes)


async def _probe_row(
    node: NodeClient, marker: SampleMarker, ip: str, targets: Sequence[Column], timeout_s: float
) -> dict[str, str]:
    """Probe all addresses of all targets concurrently, and return each target's verdict."""
    plans = []
    for target in targets:
        for address in target.addresses:
            plans.append(await node.probe_plan(ip, address, target.port))
    await marker.mark(plans)
    results = map(result_of, await node.probe_all(plans, timeout_s))
    row = {}
    for target in targets:
        own_results = list(islice(results, len(target.addresses)))
        row[target.label] = verdict(own_results)
    return row
