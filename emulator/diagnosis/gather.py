"""Collects the ``Evidence`` of a running cluster from its API server and its nodes."""

from __future__ import annotations

import asyncio
import contextlib
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.emulator.cluster.client.topology import with_all_faults
from podwire.emulator.diagnosis.core.evidence import Evidence
from podwire.emulator.diagnosis.daemons import dns_reviews
from podwire.emulator.host.control.node import NodeClient, OutdatedNodeError
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.client import resource
from podwire.emulator.kube.client.addon_kinds import is_gateway_kind, is_unenforced_policy
from podwire.emulator.kube.client.discovery import discover
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.metallb import kinds as metallb
from podwire.emulator.net.faults import ProcessFault
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.diagnosis.core.evidence import Object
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
    resource.INGRESSES,
    resource.INGRESSCLASSES,
    resource.NETWORKPOLICIES,
    resource.EVENTS,
)
# Every pod has these events for an hour, and no finding depends on them.
_ROUTINE_EVENTS: Final = ("Scheduled", "Pulling", "Pulled", "Created", "Started")
FIELD_SELECTORS: Final = {resource.EVENTS: ",".join(f"reason!={each}" for each in _ROUTINE_EVENTS)}


def why_down(component: ComponentStatus) -> str:
    """Return why a component is known not to respond, or ""."""
    if fault := component.get("fault"):
        return component.get("lost") or ProcessFault(fault, component["name"]).with_remedy()
    return component.get("lost", "")


async def gather(
    api: RestClient,
    status: ClusterStatus,
    transport: Connector = UNIX_SOCKETS,
    *,
    known: Mapping[str, NodeState] | None = None,
    lean: bool = False,
) -> Evidence:
    """Read the cluster's state; components that do not respond are recorded as such.

    Machines whose states are ``known`` are not read again; see ``NodeClient`` for ``lean``.
    """
    machines, known = machines_of(status), known or {}
    timeout_s = HANGING_AFTER_S + TIMEOUT_PER_MACHINE_S * len(machines)
    slots = asyncio.Semaphore(MAX_CALLS)

    async def state_of(machine: ComponentStatus) -> NodeState | str:
        """Return the state of a machine, or the reason why it does not respond."""
        if found := why_down(machine) or known.get(machine["name"]):
            return found
        try:
            client = NodeClient(machine["control"], transport)
            async with slots, asyncio.timeout(timeout_s), client as node:
                return await node.inspect(lean=lean)
        except TimeoutError:
            silence = f"{machine['name']} has not responded for {timeout_s:.0f} s"
            return f"{silence}: its process is stopped or stuck"
        except OutdatedNodeError:
            raise
        except PodwireError as error:
            return str(error)

    (objects, api_error, tls_failure), states = await asyncio.gather(
        _objects(api, status, timeout_s), asyncio.gather(*map(state_of, machines))
    )
    named = {machine["name"]: state for machine, state in zip(machines, states, strict=True)}
    logs = await dns_logs(api, objects.get("Pod", ()))
    evidence = evidence_of(await with_all_faults(status), named, objects, api_error, logs)
    reviews = await dns_reviews(evidence, status, transport)
    return evidence.with_facts(dns_reviews=reviews, api_tls_failure=tls_failure)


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
    components = [status["controlplane"], status["etcd"], *machines_of(status)]
    stopped = {each["name"]: "its process was stopped" for each in status.get("stopped", ())}
    named, versions = {**states, **stopped}.items(), versions_of(status)
    ranges = {
        4: (status.get("pod_cidr") or "", status.get("service_cidr") or ""),
        6: (status.get("pod_cidr6", ""), status.get("service_cidr6", "")),
    }
    first_port, _, last_port = status.get("node_port_range", "30000-32767").partition("-")
    return Evidence(
        node_ports=range(int(first_port), int(last_port) + 1),
        network=status["network"],
        pod_cidr=ranges[4][0],
        service_cidr=ranges[4][1],
        ranges={version: ranges[version] for version in versions if 6 in versions},
        topology=Topology.from_json(status["topology"]) if "topology" in status else Topology(),
        objects=objects,
        api_error=api_error,
        dns_logs=logs,
        nodes={name: state for name, state in named if not isinstance(state, str)},
        slow={each["name"]: each["pause_s"] for each in components if each.get("pause_s")},
        healable=frozenset(each["name"] for each in components if each.get("fault")),
        network_groups=frozenset(each.group for each in _own_resources(status)),
        is_supervised=status["supervisor"] is not None,
        hosts={each["name"]: each["machine"] for each in components if "machine" in each},
        lost={each["name"]: each["lost"] for each in status.get("machines", ()) if each["lost"]},
        silent={name: state for name, state in named if isinstance(state, str)},
    ).of_version(versions[0])


def versions_of(status: ClusterStatus) -> tuple[int, ...]:
    """Return the IP versions of pods and Services, the primary one first."""
    primary, other = (6, 4) if status.get("primary_family") == "ipv6" else (4, 6)
    return (primary, other) if status.get("ip_family") == "dual" else (primary,)


async def _objects(
    api: RestClient, status: ClusterStatus, timeout_s: float
) -> tuple[dict[str, Sequence[Object]], str, TlsFailure | None]:
    """Return the objects by kind, or none, the reason and any failure of TLS."""
    # An API server that hangs would delay the result by a minute.
    if why := why_down(status["controlplane"]):
        return {}, why, None
    custom = _own_resources(status)
    try:
        async with asyncio.timeout(timeout_s):
            addons = await addon_resources(api, {each.group for each in custom})
            custom = (*custom, *metallb.RESOURCES, *addons)
            lists = await asyncio.gather(
                *(api.list(r, field_selector=FIELD_SELECTORS.get(r, "")) for r in RESOURCES),
                api.list(resource.CONFIGMAPS, "kube-system"),
                *(list_if_defined(api, each) for each in custom),
            )
    except TimeoutError:
        return {}, f"the API server has not responded for {timeout_s:.0f} s", None
    except ApiUnreachableError as error:
        return {}, str(error), error.tls_failure
    except (PodwireError, OSError) as error:
        return {}, str(error), None
    kinds = [each.kind for each in (*RESOURCES, resource.CONFIGMAPS)]
    kinds += [f"{each.kind}.{each.group}" for each in custom]
    objects: dict[str, Sequence[Object]] = {
        kind: found.items for kind, found in zip(kinds, lists, strict=True) if found
    }
    return objects, "", None


def _own_resources(status: ClusterStatus) -> Sequence[resource.Resource]:
    """Return the custom resources of the cluster's pod network."""
    return networks.find(status["network"]).custom_resources() if status["network"] else ()


async def addon_resources(api: RestClient, own_groups: set[str]) -> list[resource.Resource]:
    """Return the served kinds of Gateway API, and those of policies that are not enforced."""
    return [
        each
        for each, _ in (await discover(api)).served
        if is_gateway_kind(each.group, each.kind)
        or is_unenforced_policy(each.group, each.kind, own_groups)
    ]


async def list_if_defined(api: RestClient, custom: resource.Resource) -> ObjectList | None:
    """List a custom resource; return None if it is not defined."""
    try:
        return await api.list(custom)
    except ApiError:
        return None


async def dns_logs(api: RestClient, pods: Sequence[Object]) -> dict[str, str]:
    """Return the ends of the logs of the DNS pods that are not ready."""
    logs = {}
    for pod in pods:
        meta, containers = pod["metadata"], pod.get("status", {}).get("containerStatuses", ())
        is_dns = (meta.get("labels") or {}).get("k8s-app") == "kube-dns"
        if is_dns and not all(each["ready"] for each in containers):
            path = resource.PODS.path(meta["namespace"], meta["name"], "log")
            with contextlib.suppress(PodwireError, OSError):
                async with asyncio.timeout(LOG_TIMEOUT_S):
                    response = await api.raw("GET", path, params={"tailLines": str(LOG_LINES)})
                if response.status == HTTPStatus.OK:
                    logs[meta["name"]] = response.body.decode(errors="replace")
    return logs
