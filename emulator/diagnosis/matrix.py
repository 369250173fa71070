"""``podwire trace --matrix``: probes between all pods of a namespace, or between all nodes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.client.status import addresses_of, check_node, machines_of
from podwire.emulator.diagnosis.core.evidence import Evidence
from podwire.emulator.diagnosis.core.exchanges import result_of
from podwire.emulator.diagnosis.core.families import objects_in, only
from podwire.emulator.diagnosis.core.matrix import Column, Matrix, columns, is_running, verdict
from podwire.emulator.diagnosis.gather import versions_of, why_down
from podwire.emulator.diagnosis.targets import Targets
from podwire.emulator.host.control.node import NodeClient, OutdatedNodeError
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
        addresses = addresses_of(status).items()
        sources = [(name, name, ip) for name, own in addresses for ip in only(own, version)]
        targets = [Column(name, (ip,), 0) for name, _, ip in sources]
    else:
        if why := why_down(status["controlplane"]):
            raise PodwireError(f"only nodes can be traced: {why}")
        kinds = SERVICES, ENDPOINTSLICES, PODS
        lists = await asyncio.gather(*(api.list(each, namespace) for each in kinds))
        objects = {kind.kind: each.items for kind, each in zip(kinds, lists, strict=True)}
        evidence = Evidence(objects=objects_in(objects, version))
        if not (pods := [*filter(is_running, evidence.all("Pod"))]):
            raise UsageError(f"namespace {namespace!r} has no running pods")
        if idle := len(objects["Pod"]) - len(pods):
            notes.append(f"pods that are not running are omitted: {idle}")
        machine = Targets(api, status, namespace).machine
        sources = [(name_of(e), machine(e["spec"]["nodeName"]), e["status"]["podIP"]) for e in pods]
        services = [each for each in evidence.all("Service") if each["spec"].get("clusterIP")]
        served = [each for each in services if version in service_versions(each)]
        if others := len(services) - len(served):
            notes.append(f"Services without IPv{version} are omitted: {others}")
        targets = list(columns(served, pods, evidence))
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
                async with NodeClient(machines[node]["control"], transport) as client:
                    return await _row(client, ip, targets, timeout_s or TIMEOUT_S)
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
    node: NodeClient, ip: str, targets: Sequence[Column], timeout_s: float
) -> dict[str, str]:
    plans = [await node.probe_plan(ip, to, each.port) for each in targets for to in each.addresses]
    results = map(result_of, await node.probe_all(plans, timeout_s))
    return {each.label: verdict([next(results) for _ in each.addresses]) for each in targets}
