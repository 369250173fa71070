"""Finds the faults that are visible without the user's expectations.

The objects themselves imply some connections: pods need DNS, the API server calls webhooks, a
Service should have a client, and a pod whose account has a role needs the API server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.policies.ineffective import check_addon_policies
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.reach.core.ends import End, EndLocation
from podwire.emulator.reach.core.needs import bound_accounts, callbacks
from podwire.emulator.reach.core.ranges import SCTP_PORTS, Ranges, port_number, ports_text
from podwire.emulator.reach.core.report import ReachFinding
from podwire.emulator.reach.core.services import API_SERVER, service_name
from podwire.emulator.reach.core.table import BLOCKED
from podwire.emulator.reach.lookups import uses_cluster_dns

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from podwire.emulator.reach.core.needs import Callback
    from podwire.emulator.reach.core.services import Frontend
    from podwire.emulator.reach.survey import Survey


async def findings_of(survey: Survey) -> list[ReachFinding]:
    """Return the findings of a survey that has run, sorted."""
    findings = [*_without_pods(survey), *_without_dns(survey), *_ambiguous_policies(survey)]
    called = _callbacks(survey)
    for source in (_webhooks(survey, called), _services(survey, called), _api_clients(survey)):
        async for finding in source:
            findings.append(finding)
    # The ends of one workload can have the same finding.
    distinct = {(finding.subject, finding.summary): finding for finding in findings}
    return sorted(distinct.values())


def _without_pods(survey: Survey) -> Iterator[ReachFinding]:
    """Yield the workloads of which no pod runs, or only some."""
    for name in survey.lab.workloads - survey.groups.keys():
        summary = f"{name} has no running pod, so its connections were not probed"
        cause = survey.lab.why_absent(name).removeprefix(f"{name} has no running pod: ")
        yield ReachFinding(name, "no-pod", summary, cause)
    for name, cause in survey.lab.stuck.items():
        if name in survey.groups and "/daemonset/" not in name:
            yield ReachFinding(name, "some-pods", f"not all pods of {name} can run", cause)


def _ambiguous_policies(survey: Survey) -> Iterator[ReachFinding]:
    """Yield the policies whose place in the order of evaluation is not defined."""
    for finding in check_addon_policies(survey.lab.evidence):
        if not finding.is_note and finding.kind != FindingKind.POLICY_UNENFORCED:
            name = finding.subject.name
            summary = f"the order of policy {name} is not defined"
            yield ReachFinding(name, "policy", summary, survey.lab.reworded(finding.cause))


def _without_dns(survey: Survey) -> Iterator[ReachFinding]:
    """Yield the workloads that use cluster DNS and cannot reach it."""
    for end, cause in survey.without_dns.items():
        if uses_cluster_dns(end) and not end.is_unknown and not survey.lab.is_dns_unknown:
            yield ReachFinding(end.name, "dns", f"{end.name} cannot resolve names", cause)


# Webhooks and extension APIs


def _callbacks(survey: Survey) -> list[Callback]:
    """Return the Service ports that the API server calls; none if its node is down."""
    if survey.lab.blueprint.api_node not in survey.lab.nodes:
        return []
    return list(callbacks(document.object for document in survey.lab.inputs.documents))


def _service_port(callback: Callback) -> tuple[str, int]:
    return service_name(callback.namespace, callback.service), port_number("tcp", callback.port)


async def _webhooks(survey: Survey, called: list[Callback]) -> AsyncIterator[ReachFinding]:
    """Yield the callbacks that the API server cannot reach from its node."""
    for callback in called:
        name, number = _service_port(callback)
        frontend = survey.frontend_at(name, number)
        if name not in survey.frontends:
            cause = f"{name} does not exist"
        elif frontend is None:
            cause = f"{name} has no port {callback.port}"
        elif any(end.is_unknown for end in frontend.pods):
            continue
        else:
            node = survey.lab.blueprint.api_node
            api_server = End("", [EndLocation(node, parse_ip(survey.lab.nodes[node]))], ())
            cause = await survey.why_failed(frontend.flows(api_server), frontend)
        if cause:
            summary = f"the API server cannot reach {callback.what} at {name}:{callback.port}"
            has_pods = bool(frontend and frontend.pods)
            yield ReachFinding(name, "webhook", summary, cause, depends_on_plugin=has_pods)


# Services without a client


async def _services(survey: Survey, called: list[Callback]) -> AsyncIterator[ReachFinding]:
    """Yield the ports of Services that no client can reach, except those of ``called``."""
    called_ports = set(map(_service_port, called))
    for name, frontends in survey.frontends.items():
        for frontend in frontends:
            if (name, frontend.number) in called_ports or not _needs_client(frontend):
                continue
            if not _is_used(survey, frontend) and (cause := await _why_unused(survey, frontend)):
                port = ports_text(Ranges.single(frontend.number))
                yield ReachFinding(name, "service", f"nobody can reach {name} on {port}", cause)


def _needs_client(frontend: Frontend) -> bool:
    """Return whether a frontend belongs to the input, and pods can be expected to use it."""
    if frontend.name == API_SERVER or frontend.is_node_port or SCTP_PORTS.has(frontend.number):
        return False
    # Pods without a name were added by Podwire.
    return not frontend.pods or any(end.name for end in frontend.pods)


def _is_used(survey: Survey, frontend: Frontend) -> bool:
    """Return whether a pod or the outside can reach a port, or that is unknown.

    Pods on the host network do not count, because a node can always reach its own pods.
    """
    pairs, service = survey.table.pairs, frontend.name
    for key, ends in survey.groups.items():
        if not ends[0].is_host and pairs.get((key, service), BLOCKED).may_reach(frontend.number):
            return True
        # The outside and the Service's own pods have no row with its ClusterIP.
        for backend, number in frontend.backends:
            if backend is None:
                continue
            is_direct = ends[0].region or key == backend.name
            if is_direct and pairs.get((key, backend.name), BLOCKED).may_reach(number):
                return True
    return False


async def _why_unused(survey: Survey, frontend: Frontend) -> str:
    """Explain why the likeliest client cannot reach a frontend; return "" if there is no fault."""
    clients = [end for end in survey.clients_of(frontend.name, frontend) if not end.is_host]
    has_only_external_endpoints = frontend.backends and not frontend.pods
    if has_only_external_endpoints and not clients:
        return ""
    # The pods that Podwire added for cluster DNS serve as a client if the input has no other.
    for end in survey.lab.ends:
        if not end.name and end not in frontend.pods:
            clients.append(end)
    if not clients:
        return await survey.why_failed([], frontend)
    likeliest = max(clients, key=lambda client: _closeness(survey, client, frontend))
    return await survey.why_failed(frontend.flows(likeliest), frontend)


class _Closeness(NamedTuple):
    """The signs that a client was meant to reach a Service, the strongest one first."""

    can_leave: bool
    reaches_other_port: bool
    is_named_by_a_rule: bool
    shares_namespace: bool


def _closeness(survey: Survey, client: End, frontend: Frontend) -> _Closeness:
    """Rank a client by how likely it was meant to reach a Service, which gives the best cause."""
    can_leave = reaches_other_port = is_named_by_a_rule = False
    for end, number in frontend.backends:
        if end is None:
            continue
        if survey.matrix.can_leave(client, end, number):
            can_leave = True
        if any(passage.open for passage in survey.matrix.between(client, end)):
            reaches_other_port = True
        if any(condition.peers.has(client.addresses[0]) for condition in end.ingress.conditions):
            is_named_by_a_rule = True
    shares_namespace = namespace_of(client.pod or {}) == namespace_of(frontend.service)
    return _Closeness(can_leave, reaches_other_port, is_named_by_a_rule, shares_namespace)


# Clients of the API server


async def _api_clients(survey: Survey) -> AsyncIterator[ReachFinding]:
    """Yield the workloads whose service account has a role, but that cannot reach the API."""
    roles = bound_accounts(document.object for document in survey.lab.inputs.documents)
    frontend = survey.frontends[API_SERVER][0]
    for end in survey.lab.ends:
        account = namespace_of(end.pod or {}), dig(end.pod, "spec", "serviceAccountName")
        access = survey.table.pairs.get((end.name, API_SERVER), BLOCKED)
        if not end.name or account not in roles or access.for_all or access.unknown:
            continue
        if cause := await survey.why_failed(frontend.flows(end), frontend):
            summary = f"{end.name} has {roles[account]}, but cannot reach the API server"
            yield ReachFinding(
                end.name, "api-server", summary, cause, depends_on_plugin=end.egress.has_blocks
            )
