"""Finds the faults that need no expectations."""

from __future__ import annotations

from typing import TYPE_CHECKING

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

    from podwire.emulator.reach.core.services import Frontend
    from podwire.emulator.reach.survey import Survey


async def findings_of(survey: Survey) -> list[ReachFinding]:
    """Return the findings of a survey that has run, sorted."""
    found = [*_without_pods(survey), *_without_dns(survey), *_ambiguous_policies(survey)]
    called: set[tuple[str, int]] = set()
    for source in (_webhooks(survey, called), _services(survey, called), _api_clients(survey)):
        found += [each async for each in source]
    return sorted({(each.subject, each.summary): each for each in found}.values())


def _without_pods(survey: Survey) -> Iterator[ReachFinding]:
    for name in survey.lab.workloads - {*survey.groups}:
        summary = f"{name} has no running pod, so its connections were not probed"
        cause = survey.lab.why_absent(name).removeprefix(f"{name} has no running pod: ")
        yield ReachFinding(name, "no-pod", summary, cause)
    for name, cause in survey.lab.stuck.items():
        if name in survey.groups and "/daemonset/" not in name:
            yield ReachFinding(name, "some-pods", f"not all pods of {name} can run", cause)


def _ambiguous_policies(survey: Survey) -> Iterator[ReachFinding]:
    for each in check_addon_policies(survey.lab.evidence):
        if not each.is_note and each.kind != FindingKind.POLICY_UNENFORCED:
            summary = f"the order of policy {each.subject.name} is not defined"
            cause = survey.lab.reworded(each.cause)
            yield ReachFinding(each.subject.name, "policy", summary, cause)


def _without_dns(survey: Survey) -> Iterator[ReachFinding]:
    for end, cause in survey.without_dns.items():
        if uses_cluster_dns(end) and not end.is_unknown and not survey.lab.is_dns_unknown:
            yield ReachFinding(end.name, "dns", f"{end.name} cannot resolve names", cause)


async def _webhooks(survey: Survey, called: set[tuple[str, int]]) -> AsyncIterator[ReachFinding]:
    """Call each webhook from the API server's node, and add its Service's port to ``called``."""
    lab = survey.lab
    places = [
        EndLocation(k, parse_ip(v)) for k, v in lab.nodes.items() if k == lab.blueprint.api_node
    ]
    for each in callbacks(each.object for each in lab.inputs.documents) if places else ():
        name, number = service_name(each.namespace, each.service), port_number("tcp", each.port)
        frontend = next((e for e in survey.frontends.get(name, ()) if e.number == number), None)
        called.add((name, number))
        if frontend is None:
            has_service = name in survey.frontends
            cause = f"{name} has no port {each.port}" if has_service else f"{name} does not exist"
        elif any(end.is_unknown for end in frontend.pods):
            continue
        else:
            flows = [f for place in places for f in frontend.flows(End("", [place], ()))]
            cause = await survey.why_failed(flows, frontend)
        if cause:
            summary = f"the API server cannot reach {each.what} at {name}:{each.port}"
            yield ReachFinding(name, "webhook", summary, cause, bool(frontend and frontend.pods))


async def _services(survey: Survey, called: set[tuple[str, int]]) -> AsyncIterator[ReachFinding]:
    for name, frontends in survey.frontends.items():
        for each in frontends if name != API_SERVER else ():
            is_skipped = each.is_node_port or SCTP_PORTS.has(each.number)
            is_added = each.pods and not any(end.name for end in each.pods)
            if is_skipped or is_added or (name, each.number) in called or _is_used(survey, each):
                continue
            clients = [end for end in survey.clients_of(name, each) if not end.is_host]
            if each.backends and not each.pods and not clients:
                continue
            # Every cluster has the pods of cluster DNS, so there is always a client.
            clients += (e for e in survey.lab.ends if not e.name and e not in each.pods)
            client = max(clients, key=lambda end: _closeness(survey, end, each), default=None)
            cause = await survey.why_failed(each.flows(client) if client else [], each)
            if cause:
                port = ports_text(Ranges.span(each.number, each.number))
                yield ReachFinding(name, "service", f"nobody can reach {name} on {port}", cause)


def _is_used(survey: Survey, frontend: Frontend) -> bool:
    """Return whether a pod or the outside can reach a port, or that is unknown.

    Pods on the host network do not count, because a node can always reach its own pods.
    """
    for key, ends in survey.groups.items():
        access = survey.table.pairs.get((key, frontend.name), BLOCKED)
        if not ends[0].is_host and (access.for_some | access.unknown).has(frontend.number):
            return True
        # The outside and the Service's own pods have no row with its ClusterIP.
        for end, number in frontend.backends:
            access = survey.table.pairs.get((key, end.name if end else ""), BLOCKED)
            is_direct = end is not None and (ends[0].region or key == end.name)
            if is_direct and (access.for_some | access.unknown).has(number):
                return True
    return False


def _closeness(survey: Survey, client: End, frontend: Frontend) -> tuple[bool, ...]:
    """Rank a client by how likely it was meant to reach a Service, which gives the best cause."""
    passages = (each for end in frontend.pods for each in survey.matrix.between(client, end))
    conditions = (each for end in frontend.pods for each in end.ingress.conditions)
    is_named = any(each.peers.has(client.addresses[0]) for each in conditions)
    is_near = namespace_of(client.pod or {}) == namespace_of(frontend.service)
    can_leave = any(survey.matrix.can_leave(client, e, n) for e, n in frontend.backends if e)
    return can_leave, any(each.open for each in passages), is_named, is_near


async def _api_clients(survey: Survey) -> AsyncIterator[ReachFinding]:
    roles = bound_accounts(each.object for each in survey.lab.inputs.documents)
    frontend = survey.frontends[API_SERVER][0]
    for end in survey.lab.ends:
        account = namespace_of(end.pod or {}), dig(end.pod, "spec", "serviceAccountName")
        access = survey.table.pairs.get((end.name, API_SERVER), BLOCKED)
        is_suspect = end.name and account in roles and not access.for_all | access.unknown
        if is_suspect and (cause := await survey.why_failed(frontend.flows(end), frontend)):
            summary = f"{end.name} has {roles[account]}, but cannot reach the API server"
            is_undefined = any(each.is_block for each in end.egress.conditions)
            yield ReachFinding(end.name, "api-server", summary, cause, is_undefined)
