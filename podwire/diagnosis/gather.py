"""Collects the ``Evidence`` of a running cluster from its API server and its nodes.

All components are read concurrently.  One that does not respond is no error: its silence is part of
the evidence.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents import networks
from podwire.cluster.client.status import (
    HANGING_AFTER_S,
    MAX_NEAR_CONNECTIONS,
    is_api_near,
    machines_of,
    servers_of_api,
)
from podwire.cluster.client.topology import with_all_faults
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.daemons import with_changed_settings
from podwire.diagnosis.dns_replicas import dns_reviews
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor_messages import (
    describe_outage,
    outages_of,
    program_outages_of,
)
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.changes.reading import NO_JOURNAL, ObjectJournal, read_journal
from podwire.emulator.kube.client import resource
from podwire.emulator.kube.client.addon_kinds import (
    OPERATOR_GROUP,
    is_gateway_kind,
    is_unenforced_policy,
)
from podwire.emulator.kube.client.discovery import discover
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.metallb import kinds as metallb
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.faults import ProcessFault
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Object
    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import ObjectList, RestClient


# A node or the API server counts as silent after HANGING_AFTER_S, plus this for each machine.
TIMEOUT_PER_MACHINE_S: Final = 0.05
# Concurrent calls; machines share the host's CPUs, so with more they would miss their deadlines.
MAX_CALLS: Final = 32
LOG_LINES: Final = 30
LOG_TIMEOUT_S: Final = 2.0
RESOURCES: Final = (
    resource.PODS,
    resource.SERVICES,
    resource.ENDPOINTSLICES,
    resource.NODES,
    resource.NAMESPACES,
    resource.DEPLOYMENTS,
    resource.DAEMONSETS,
    resource.STATEFULSETS,
    resource.CRONJOBS,
    resource.SERVICEACCOUNTS,
    resource.PERSISTENTVOLUMECLAIMS,
    resource.INGRESSES,
    resource.INGRESSCLASSES,
    resource.NETWORKPOLICIES,
    resource.EVENTS,
)
# Every pod has these events for an hour, and no finding depends on them.
_ROUTINE_EVENTS: Final = ("Scheduled", "Pulling", "Pulled", "Created", "Started")
FIELD_SELECTORS: Final = {resource.EVENTS: ",".join(f"reason!={name}" for name in _ROUTINE_EVENTS)}


class _ApiState(NamedTuple):
    """The API's objects by kind; or none, the reason, and the failure of TLS if it is one."""

    objects: dict[str, Sequence[Object]]
    error: str = ""
    tls_failure: TlsFailure | None = None
    journal: ObjectJournal = NO_JOURNAL


def why_down(component: ComponentStatus) -> str:
    """Return why a component is known not to respond, or ""."""
    if outage := component.get("outage"):
        return describe_outage(component["name"], outage)
    if fault := component.get("fault"):
        return component.get("lost") or ProcessFault(fault, component["name"]).with_remedy()
    return component.get("lost", "")


def why_api_is_down(status: ClusterStatus) -> str:
    """Return why the API server is known not to respond to a read, or ""."""
    for name in servers_of_api(status):
        if why := why_down(status[name]):
            return why
    return ""


async def gather(
    api: RestClient,
    status: ClusterStatus,
    transport: Connector = UNIX_SOCKETS,
    *,
    known: Mapping[str, NodeState] | None = None,
    lean: bool = False,
    only_recent: bool = False,
    reviews_dns: bool = True,
    strict_probes: bool = False,
) -> Evidence:
    """Read the cluster's state; components that do not respond are recorded as such.

    Machines whose states are ``known`` are not read again; see ``NodeClient`` for ``lean``.  With
    ``only_recent``, the older changes of a long journal are left out.  Without ``reviews_dns``, the
    DNS pods do not check their responses.  ``strict_probes`` is the field of the evidence.
    """
    machines, known = machines_of(status), known or {}
    timeout_s = HANGING_AFTER_S + TIMEOUT_PER_MACHINE_S * len(machines)
    slots = asyncio.Semaphore(MAX_CALLS)
    # In virtual time, more round trips would move the clock, and so change recorded runs.
    is_limited = transport is UNIX_SOCKETS and is_api_near(status)
    connections = asyncio.Semaphore(MAX_NEAR_CONNECTIONS if is_limited else sys.maxsize)

    async def state_of(machine: ComponentStatus) -> NodeState | str:
        """Return the state of a machine, or the reason why it does not respond."""
        if why := why_down(machine):
            return why
        if state := known.get(machine["name"]):
            return state
        try:
            client = NodeClient(machine["control"], transport)
            async with slots, asyncio.timeout(timeout_s), client as node:
                return await node.inspect(lean=lean, history=True)
        except TimeoutError:
            silence = f"{machine['name']} has not responded for {timeout_s:.0f} s"
            return f"{silence}: its process is stopped or stuck"
        except PodwireError as error:
            return str(error)

    api_state, states = await asyncio.gather(
        _read_api(api, status, connections, timeout_s, only_recent=only_recent),
        asyncio.gather(*map(state_of, machines)),
    )
    named = {machine["name"]: state for machine, state in zip(machines, states, strict=True)}
    logs = await dns_logs(api, api_state.objects.get("Pod", ()))
    with_faults = await with_all_faults(status)
    evidence = evidence_of(with_faults, named, api_state.objects, api_state.error, logs)
    evidence = with_journal(evidence, api_state.journal)
    evidence = await with_changed_settings(evidence, status, transport)
    reviews = await dns_reviews(evidence, status, transport) if reviews_dns else {}
    return evidence.with_facts(
        dns_reviews=reviews, api_tls_failure=api_state.tls_failure, strict_probes=strict_probes
    )


def with_journal(evidence: Evidence, journal: ObjectJournal) -> Evidence:
    """Return the evidence with the changes of objects."""
    return evidence.with_facts(
        object_changes=journal.changes, changed_objects=journal.objects, journal_time=journal.now
    )


def _pod_range(planned: str, nodes: Mapping[str, NodeState]) -> str:
    """Return the cluster file's range of pods, unless the network has replaced it."""
    reported = next((each["pod_ranges"] for each in nodes.values() if each["pod_ranges"]), [])
    ranges = [each for each in reported if planned and (":" in each) == (":" in planned)]
    if not ranges or any(Prefix.parse_any(x).overlaps(Prefix.parse_any(planned)) for x in ranges):
        return planned
    return ranges[0]


def evidence_of(
    status: ClusterStatus,
    states: Mapping[str, NodeState | str],
    objects: Mapping[str, Sequence[Object]],
    api_error: str,
    logs: Mapping[str, str],
) -> Evidence:
    """Combine what was read, for the primary IP version.

    ``states`` has each machine's state, or why it does not respond.
    """
    states = {**states, **{each["name"]: why_down(each) for each in status.get("stopped", ())}}
    nodes = {name: state for name, state in states.items() if not isinstance(state, str)}
    silent = {name: reason for name, reason in states.items() if isinstance(reason, str)}
    slow, healable, hosts = {}, set(), {}
    for component in (status["controlplane"], status["etcd"], *machines_of(status)):
        name = component["name"]
        if component.get("pause_s"):
            slow[name] = component["pause_s"]
        if component.get("fault"):
            healable.add(name)
        if "machine" in component:
            hosts[name] = component["machine"]
    versions = versions_of(status)
    cidrs = {
        4: (_pod_range(status["pod_cidr"], nodes), status["service_cidr"]),
        6: (_pod_range(status.get("pod_cidr6", ""), nodes), status.get("service_cidr6", "")),
    }
    pod_cidr, service_cidr = cidrs[4]
    # A cluster with only IPv4 needs no view of each version.
    ranges = {}
    if 6 in versions:
        ranges = {version: cidrs[version] for version in versions}
    first_port, _, last_port = status.get("node_port_range", "30000-32767").partition("-")
    supervisor = status["supervisor"]
    evidence = Evidence(
        node_ports=range(int(first_port), int(last_port) + 1),
        network=status["network"],
        pod_cidr=pod_cidr,
        service_cidr=service_cidr,
        ranges=ranges,
        topology=Topology.from_json(status["topology"]),
        objects=objects,
        api_error=api_error,
        dns_logs=logs,
        nodes=nodes,
        silent=silent,
        node_names={
            node["name"]: node["node_name"]
            for node in status["nodes"]
            if node.get("ready") and node.get("node_name")
        },
        slow=slow,
        last_fault_s=supervisor.get("last_fault_s") if supervisor else status.get("last_outage_s"),
        outages=outages_of(status),
        program_outages=program_outages_of(status["controlplane"]),
        stopped_owners=_stopped_owners(status),
        healable=frozenset(healable),
        network_groups=frozenset(kind.group for kind in _own_resources(status)),
        is_supervised=supervisor is not None,
        hosts=hosts,
        lost={host["name"]: host["lost"] for host in status.get("machines", ()) if host["lost"]},
    )
    return evidence.of_version(versions[0])


def _stopped_owners(status: ClusterStatus) -> dict[str, str]:
    owners = {}
    for node in status.get("stopped", ()):
        for address in filter(None, (node.get("ip"), node.get("ip6"))):
            owners[address] = node["name"]
    return owners


def versions_of(status: ClusterStatus) -> tuple[int, ...]:
    """Return the IP versions of pods and Services, the primary one first."""
    both = (6, 4) if status.get("primary_family") == "ipv6" else (4, 6)
    if status.get("ip_family") == "dual":
        return both
    return both[:1]


async def _read_api(
    api: RestClient,
    status: ClusterStatus,
    connections: asyncio.Semaphore,
    timeout_s: float,
    *,
    only_recent: bool,
) -> _ApiState:
    """Read the API's objects, or find out why that is not possible."""
    # An API server that hangs would delay the result by a minute.
    if why := why_api_is_down(status):
        return _ApiState({}, error=why)
    own_resources = _own_resources(status)
    try:
        async with asyncio.timeout(timeout_s):
            objects, journal = await asyncio.gather(
                _list_objects(api, own_resources, connections),
                _limited(connections, partial(read_journal, api, only_recent=only_recent)),
            )
            return _ApiState(objects, journal=journal)
    except TimeoutError:
        return _ApiState({}, error=f"the API server has not responded for {timeout_s:.0f} s")
    except ApiUnreachableError as error:
        return _ApiState({}, error=str(error), tls_failure=error.tls_failure)
    except (PodwireError, OSError) as error:
        return _ApiState({}, error=str(error))


async def _limited[T](connections: asyncio.Semaphore, read: Callable[[], Awaitable[T]]) -> T:
    async with connections:
        return await read()


async def _list_objects(
    api: RestClient, own_resources: Sequence[resource.Resource], connections: asyncio.Semaphore
) -> dict[str, Sequence[Object]]:
    """List all kinds that diagnosis needs, under their keys in ``Evidence.objects``."""
    addons = await addon_resources(api, {kind.group for kind in own_resources})
    calls: list[tuple[str, Callable[[], Awaitable[ObjectList | None]]]] = []
    for kind in RESOURCES:
        selector = FIELD_SELECTORS.get(kind, "")
        calls.append((kind.kind, partial(api.list, kind, field_selector=selector)))
    calls.append((resource.CONFIGMAPS.kind, partial(api.list, resource.CONFIGMAPS, "kube-system")))
    for kind in (*own_resources, *metallb.RESOURCES, *addons):
        calls.append((f"{kind.kind}.{kind.group}", partial(list_if_defined, api, kind)))
    tasks = [asyncio.ensure_future(_limited(connections, call)) for _, call in calls]
    try:
        lists = await asyncio.gather(*tasks)
    finally:
        # After an error, the waiting requests would use a client that the caller has closed.
        for task in tasks:
            task.cancel()
    objects: dict[str, Sequence[Object]] = {}
    for (key, _), listed in zip(calls, lists, strict=True):
        if listed:
            objects[key] = listed.items
    return objects


def _own_resources(status: ClusterStatus) -> Sequence[resource.Resource]:
    """Return the custom resources of the cluster's pod network."""
    if not status["network"]:
        return ()
    return networks.find(status["network"]).custom_resources()


async def addon_resources(api: RestClient, own_groups: set[str]) -> list[resource.Resource]:
    """Return the served kinds of Gateway API, of Calico's operator, and of unenforced policies."""
    addons = []
    kinds = [served for served, _ in (await discover(api)).served]
    has_operator = any(each.group == OPERATOR_GROUP for each in kinds)
    for served in kinds:
        group, kind = served.group, served.kind
        # The operator's pools outlive its Installation, and a new one must list them.
        is_operated = has_operator and kind == "IPPool" and group in own_groups
        is_read = group == OPERATOR_GROUP or is_operated or is_gateway_kind(group, kind)
        if is_read or is_unenforced_policy(group, kind, own_groups):
            addons.append(served)
    return addons


async def list_if_defined(api: RestClient, custom: resource.Resource) -> ObjectList | None:
    """List a custom resource; return None if it is not defined."""
    try:
        return await api.list(custom)
    except ApiError:
        return None


async def dns_logs(api: RestClient, pods: Sequence[Object]) -> dict[str, str]:
    """Return the ends of the logs of the DNS pods that are not ready."""
    logs = {}
    for pod in filter(_is_unready_dns_pod, pods):
        metadata = pod["metadata"]
        path = resource.PODS.path(metadata["namespace"], metadata["name"], "log")
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(LOG_TIMEOUT_S):
                response = await api.raw("GET", path, params={"tailLines": str(LOG_LINES)})
            if response.status == HTTPStatus.OK:
                logs[metadata["name"]] = response.body.decode(errors="replace")
    return logs


def _is_unready_dns_pod(pod: Object) -> bool:
    labels = pod["metadata"].get("labels") or {}
    if labels.get("k8s-app") != "kube-dns":
        return False
    containers = pod.get("status", {}).get("containerStatuses", ())
    return not all(container["ready"] for container in containers)
