"""``podwire trace``: probes a target as a client would, and explains the result.

``trace`` has four steps.  It resolves its two arguments, probes the target, reads the evidence of
the machines that may be involved, and derives the cause from the probes and the evidence.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.agents import networks
from podwire.cluster.client.status import machines_of
from podwire.cluster.faults.targets import laptop_hint
from podwire.diagnosis.backends import with_backend
from podwire.diagnosis.core import reasons
from podwire.diagnosis.core.calls.former_owners import (
    reassignment_notes,
    with_former_owner,
)
from podwire.diagnosis.core.calls.stale_addresses import with_stale_address
from podwire.diagnosis.core.causes import explain
from podwire.diagnosis.core.changes.listing import with_changes
from podwire.diagnosis.core.diffs.layout import remedy_lines
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.core.dns import upstreams
from podwire.diagnosis.core.dns.lookups import is_known_name
from podwire.diagnosis.core.dns.names import is_host_of_service
from podwire.diagnosis.core.explainers import symptoms
from podwire.diagnosis.core.explainers.service_failures import judged
from podwire.diagnosis.core.history.recent_outages import with_outages
from podwire.diagnosis.core.model.attempt import Attempt, Flow
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.output.explained import explained_exchange
from podwire.diagnosis.core.policies.ineffective import policy_notes
from podwire.diagnosis.core.probes.suspects import suspects, unanswered_path
from podwire.diagnosis.core.routing.avoided_links import avoidance_notes, avoided_paths
from podwire.diagnosis.core.routing.missing_network import missing_network
from podwire.diagnosis.core.routing.sandboxes import unconnected_pods
from podwire.diagnosis.core.servers.former_hosts import why_host_is_gone
from podwire.diagnosis.core.servers.former_listeners import why_listener_is_gone
from podwire.diagnosis.core.services.addresses import is_unused
from podwire.diagnosis.core.services.images import stand_in_notes
from podwire.diagnosis.core.services.pods import why_not_ready
from podwire.diagnosis.core.views.objects import services_named
from podwire.diagnosis.daemons import with_reasons
from podwire.diagnosis.dns_replicas import with_dns_reviews
from podwire.diagnosis.examiner import Examiner
from podwire.diagnosis.failing_pods import FailingPods
from podwire.diagnosis.gather import gather, versions_of, why_api_is_down, why_down
from podwire.diagnosis.lasting_findings import underlying
from podwire.diagnosis.phases.shared import Options
from podwire.diagnosis.prober import Prober
from podwire.diagnosis.sender import Sender
from podwire.diagnosis.targets import Targets
from podwire.diagnosis.tiers import with_tiers
from podwire.diagnosis.trace_result import Traced
from podwire.diagnosis.trials import with_tried_remedies
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.net.addr import address_or_none, format_ip, is_port
from podwire.emulator.net.faults import SLOW, Incident, LinkFault, ProcessFault

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.cluster.faults.injector import Injector
    from podwire.diagnosis.core.model.attempt import Client, Destination
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.targets import Target
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

# A failed trace inspects all machines of a cluster of up to this size.
SMALL_CLUSTER: Final = 16
# In a larger one, the machines that it inspects in addition to those that its probes reached.
MAX_SUSPECTS: Final = 16
# What daemons did because of the setting that is the cause.
MAX_DECISIONS_SHOWN: Final = 2
_SERVERS: Final = ("controlplane", "etcd")


async def trace(
    api: RestClient,
    status: ClusterStatus,
    injector: Injector,
    source: str,
    target: str,
    *,
    namespace: str = "default",
    udp: bool = False,
    timeout_s: float | None = None,
    insecure: bool = False,
    version: int = 0,
    transport: Connector = UNIX_SOCKETS,
) -> Traced:
    """Probe ``target`` from a machine or a pod; ``version`` chooses the IP version of a name.

    Raises UsageError for a name that matches nothing, PodwireError if the source is silent.
    """
    # An API server that hangs would delay the trace by a minute.
    why_no_api = why_api_is_down(status)
    lookup_api = cast("RestClient", _NoApi()) if why_no_api else api
    targets = Targets(lookup_api, status, namespace, version)
    try:
        client = await targets.client(source)
        wanted = await targets.target(target, udp=udp)
    except ApiUnreachableError:
        if why_no_api:
            raise PodwireError(f"only nodes and addresses can be traced: {why_no_api}") from None
        raise
    client = _in_version(client, targets.version, status)

    # A pod that has no address yet cannot send anything.
    probed = Traced(Attempt(client, wanted.destination))
    reached = {client.node}
    if client.ip:
        options = _options(injector, status, timeout_s, insecure)
        async with Sender(status, transport, client, shows_first=True) as sender:
            prober = Prober(sender, targets, options)
            probed = await _probe(prober, wanted)
            if not version and (lookup := probed.attempt.lookup):
                probed = await _in_preferred_version(probed, lookup.versions, prober, udp)
        reached = {*sender.nodes, *sender.silent}
        probed = await _with_walked_response(probed, status, transport)

    evidence = await _evidence_for(probed, reached, api, status, transport)
    attempt = await with_dns_reviews(probed.attempt, evidence, status, transport)
    if attempt.backend:
        backend = await with_dns_reviews(attempt.backend, evidence, status, transport)
        attempt = replace(attempt, backend=backend)
    # The failure of a proxy's own attempt is the cause of its client's.
    deciding = attempt.backend or attempt
    used_version = version_of(deciding.client.ip) if deciding.client.ip else targets.version
    evidence = await with_reasons(evidence.of_version(used_version), [deciding], status, transport)
    if not probed.delivered:
        _check_brackets(target, evidence)

    result = _with_ingress_errors(replace(probed, attempt=attempt), evidence)
    attempt = result.attempt
    finding = await _cause(attempt, evidence, status, transport)
    if client.ip:
        examiner = Examiner(Sender(status, transport, client), targets, options, evidence)
        result, finding = await examiner.examine(result, finding)
        attempt = result.attempt
    former_host = why_host_is_gone(attempt, evidence)
    if former_host and not is_known_name(attempt, finding):
        finding = former_host
    elif client.ip and not attempt.made_for("connect"):
        _check_that_it_exists(attempt, finding, evidence)
    finding, outages = with_outages(attempt, finding, evidence, is_delivered=result.delivered)
    avoided = await _avoided_links(attempt, evidence, api, status, transport)
    result = replace(result, notes=[*result.notes, *outages, *avoided])
    hidden_comments = networks.find(status["network"]).hidden_comments if status["network"] else ""
    return replace(
        result,
        notes=await _notes(result, finding, evidence, injector),
        finding=finding and await _completed(finding, attempt, evidence, status, transport),
        explained=explained_exchange(attempt.backend or attempt, finding, evidence),
        hidden_comments=hidden_comments,
        pods=evidence.pod_names,
        evidence=evidence,
    )


async def _with_walked_response(
    probed: Traced, status: ClusterStatus, transport: Connector
) -> Traced:
    """Simulate the full-size response of a relayed server, such as the API server."""
    attempt = probed.attempt
    sent = attempt.made_for("full-size")
    if not probed.delivered or len(sent) != 1:
        return probed
    from podwire.diagnosis.walker import walk_one

    flow = Flow(attempt.client.node, attempt.client.ip, sent[0].address, sent[0].port, "tcp")
    failure = (await walk_one(status, transport, flow, {})).failure
    lost = [each for each in failure.exchanges if each.purpose == "full-size"] if failure else []
    if not lost:
        return probed
    shown = probed.probes[-1]._replace(exchange=lost[0], answered=False, handshake=())
    attempt = replace(attempt, exchanges=(*attempt.exchanges, lost[0]))
    return replace(probed, attempt=attempt, probes=[*probed.probes, shown])


async def _completed(
    finding: Finding,
    attempt: Attempt,
    evidence: Evidence,
    status: ClusterStatus,
    transport: Connector,
) -> Finding:
    """Return a finding with the changes and failed calls behind it, and its remedy's diff."""
    changed = with_changes(finding, attempt, evidence)
    changed = with_former_owner(changed, attempt.backend or attempt, evidence)
    explanation = await FailingPods(evidence, status, transport).explain(changed)
    attempts = [attempt.backend or attempt]
    # The cause behind a failing pod breaks that pod's calls, and not the traced connection.
    is_direct = explanation.finding.problem == changed.problem
    [tried] = await with_tried_remedies(
        [explanation.finding], attempts, evidence, status, transport, is_for_attempts=is_direct
    )
    return with_full_remedy(tried, evidence)


def _in_version(client: Client, version: int, status: ClusterStatus) -> Client:
    """Return the client with its address of an IP version, or raise UsageError."""
    if version == 6 and 6 not in versions_of(status):
        raise UsageError(
            "tracing IPv6 needs a cluster with IPv6; start one with '--ip-family dual'"
        )
    client = client.of_version(version)
    if client.addresses and not client.ip:
        raise UsageError(
            f"FROM: {client.label} has no IPv{version} address; "
            "a cluster with '--ip-family dual' has both families"
        )
    return client


async def _probe(prober: Prober, wanted: Target) -> Traced:
    """Probe a target, and the backends behind it if it is a proxy; the result has no cause yet."""
    attempt = await prober.attempt(wanted)
    attempt = await with_backend(prober, wanted, attempt)
    attempt = await with_tiers(prober, attempt)
    return Traced(attempt, prober.probes, prober.notes)


async def _in_preferred_version(
    first: Traced, versions: Sequence[int], prober: Prober, udp: bool
) -> Traced:
    """Probe the other IP version of a name too, and return the result that the client would get.

    ``versions`` are those in which the name has addresses, the one that the client prefers first.
    """
    other_version = 4 if prober.targets.version == 6 else 6
    client = prober.sender.client.of_version(other_version)
    if other_version not in versions or not client.ip:
        return first
    targets = prober.targets.of_version(other_version)
    wanted = await targets.target(first.attempt.destination.label, udp=udp)
    second = await _probe(Prober(prober.sender.of_client(client), targets, prober.options), wanted)
    preferred, fallback = first, second
    if versions[0] == other_version:
        preferred, fallback = second, first
    if len(versions) == 1 or preferred.delivered == fallback.delivered:
        return preferred
    note = f"the client prefers IPv{versions[0]}; over IPv{versions[1]}: {fallback.outcome}"
    return replace(preferred, notes=[*preferred.notes, note])


def _with_ingress_errors(result: Traced, evidence: Evidence) -> Traced:
    """Count a 404 as a failure if an Ingress controller sent it for lack of a rule."""
    attempt = result.attempt
    probes = []
    for probe in result.probes:
        probes.append(probe._replace(exchange=judged(attempt, probe.exchange, evidence)))
    exchanges = tuple(judged(attempt, exchange, evidence) for exchange in attempt.exchanges)
    return replace(result, attempt=replace(attempt, exchanges=exchanges), probes=probes)


async def _cause(
    attempt: Attempt, evidence: Evidence, status: ClusterStatus, transport: Connector
) -> Finding | None:
    """Return the root cause of an attempt, or at least its symptom; None if it is healthy."""
    deciding = attempt.backend or attempt
    finding = (
        _without_address(attempt, evidence)
        or explain(deciding, evidence)
        or symptoms.describe(deciding, evidence.pod_names)
    )
    if finding is None:
        return None
    if _has_waited_for_dns(deciding, finding) and upstreams.is_vague(finding):
        calls = FailingPods(evidence, status, transport)
        finding = await calls.silent_upstream(deciding.dns_reviews) or finding
    finding = with_stale_address(finding, deciding, evidence)
    finding = why_listener_is_gone(finding, deciding, evidence) or finding
    passed = unanswered_path(deciding, evidence)
    return await underlying(finding, passed, evidence, status, transport)


def _has_waited_for_dns(attempt: Attempt, finding: Finding) -> bool:
    """Return whether a lookup has ended or was delayed as if an upstream server were silent."""
    has_failed = attempt.lookup is not None and attempt.lookup.error in ("SERVFAIL", "timeout")
    return has_failed or finding.kind == FindingKind.DNS_SLOW


async def _notes(
    result: Traced, finding: Finding | None, evidence: Evidence, injector: Injector
) -> list[str]:
    """Return the notes of the probes, and those on daemons, injected faults and policies."""
    attempt = result.attempt
    notes = [*reassignment_notes(attempt, evidence), *dict.fromkeys(result.notes)]
    deciding = attempt.backend or attempt
    # If a daemon has named the cause, the effects are its decisions.
    if finding and finding == reasons.explain(deciding, evidence, finding):
        notes += finding.effects[:MAX_DECISIONS_SHOWN]
    notes += await _unseen_faults(injector, attempt)
    notes += policy_notes(attempt, evidence)
    notes += stand_in_notes(attempt, evidence)
    return notes


async def _avoided_links(
    attempt: Attempt,
    evidence: Evidence,
    api: RestClient,
    status: ClusterStatus,
    transport: Connector,
) -> list[str]:
    """Return the notes on the paths that detours avoid, whose nodes no probe may have reached."""
    paths = avoided_paths(attempt, evidence)
    names = {*evidence.nodes, *evidence.silent}
    if unread := set[str]().union(*paths) - names:
        status = _with_only(status, names | unread)
        evidence = await gather(api, status, transport, known=evidence.nodes, only_recent=True)
    return list(avoidance_notes(paths, evidence))


async def _evidence_for(
    probed: Traced, reached: set[str], api: RestClient, status: ClusterStatus, transport: Connector
) -> Evidence:
    """Read the reached machines; after a failure also the suspects, or all of a small cluster."""
    if probed.delivered:
        return await gather(api, _with_only(status, reached), transport, only_recent=True)
    machines = machines_of(status)
    if len(machines) <= SMALL_CLUSTER:
        return await gather(api, status, transport)
    names = reached | {machine["name"] for machine in machines if why_down(machine)}
    evidence = await gather(api, _with_only(status, names), transport)
    more = suspects(probed.attempt.backend or probed.attempt, evidence)[:MAX_SUSPECTS]
    if not more:
        return evidence
    return await gather(api, _with_only(status, {*names, *more}), transport, known=evidence.nodes)


class _NoApi:
    """Replaces the client of an API server that is down; each call fails immediately."""

    async def get(self, *args: Any, **options: Any) -> Any:
        raise ApiUnreachableError("the control plane is down", sent=False)

    list = get


def _options(
    injector: Injector, status: ClusterStatus, timeout_s: float | None, insecure: bool
) -> Options:
    """Return the options for probing, with what the faults and the cluster file do to links."""
    has_delay = has_loss = False
    for fault in injector.faults():
        if isinstance(fault, LinkFault):
            impairment = fault.impairment
            has_delay |= bool(impairment.delay_s or impairment.rate)
            has_loss |= bool(0 < impairment.loss < 100 or impairment.corrupt)
    for segment in items(status, "topology", "segments"):
        has_delay |= bool(segment.get("delay_s") or segment.get("rate"))
        has_loss |= bool(segment.get("loss"))
    return Options(timeout_s=timeout_s, insecure=insecure, has_delay=has_delay, has_loss=has_loss)


def _with_only(status: ClusterStatus, names: Container[str]) -> ClusterStatus:
    """Return the status with only some machines, so that ``gather`` reads no others."""
    return {
        **status,
        "nodes": [node for node in status["nodes"] if node["name"] in names],
        "clients": [client for client in status["clients"] if client["name"] in names],
        "routers": [router for router in status["routers"] if router["name"] in names],
    }


def _without_address(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain why the client, or the pod that is the target, has no address."""
    client, target = attempt.client, attempt.destination
    if not client.ip:
        subject = Subject("Pod", client.pod, client.namespace)
    elif target.kind == "Pod" and (not attempt.exchanges or _is_stale(target, evidence)):
        subject = Subject("Pod", target.name, target.namespace)
    else:
        return None
    for obstacle in (*missing_network(evidence), *unconnected_pods(evidence)):
        if (subject.namespace, subject.name) in obstacle.pods:
            return obstacle.finding
    pod = evidence.get(*subject)
    if pod and (finding := why_not_ready(pod, evidence)):
        return finding
    return Finding(
        FindingKind.NO_ADDRESS,
        Depth.WORKLOAD,
        f"Pod {subject.name} has no address yet.",
        f"See '{Command('kubectl describe pod', (subject.name, '-n', subject.namespace))}'.",
        subject,
    )


def _is_stale(target: Destination, evidence: Evidence) -> bool:
    """Return whether the probes went to an address that the target pod has lost."""
    key = target.namespace, target.name
    return any(key in obstacle.pods for obstacle in unconnected_pods(evidence))


def _check_brackets(target: str, evidence: Evidence) -> None:
    """Raise UsageError if an unknown IPv6 address is a known one followed by a port."""
    head, _, port = target.rpartition(":")
    whole, meant = address_or_none(target), address_or_none(head)
    if whole is None or meant is None or not is_port(port):
        return
    if is_unused(format_ip(whole), evidence) and not is_unused(format_ip(meant), evidence):
        raise UsageError(
            f"TO: nothing has the address {target}; for port {port} of {head}, "
            f"write '[{head}]:{port}'"
        )


def _check_that_it_exists(attempt: Attempt, finding: Finding | None, evidence: Evidence) -> None:
    """Raise UsageError if a name that does not resolve matches no object either."""
    name, namespace = attempt.destination.host, attempt.client.namespace
    if attempt.destination.kind or services_named(name.partition(".")[0], evidence):
        return
    if is_known_name(attempt, finding) or is_host_of_service(name, namespace, evidence):
        return
    if attempt.lookup and attempt.lookup.error not in ("NXDOMAIN", "NODATA", "SERVFAIL", "REFUSED"):
        return  # no server has responded that it does not exist
    message = (
        f"TO: {name!r} is not an address, a node, or a pod or Service in namespace {namespace!r}"
        f"{laptop_hint(name)}"
    )
    if finding is not None and finding.depth != Depth.UNKNOWN:
        remedy = remedy_lines(with_full_remedy(finding, evidence), "Remedy: ")
        message = "\n".join((message, f"Cause:  {finding.cause}", *remedy))
    raise UsageError(message)


async def _unseen_faults(injector: Injector, attempt: Attempt) -> list[str]:
    """Describe the injected faults that leave no step in a trace."""
    nodes: list[str] = []
    ends = {attempt.client.ip}
    for connect in attempt.made_for("connect"):
        nodes += [step["node"] for step in connect.steps]
        ends.update((connect.address, connect.endpoint))
    notes = []
    for link in (await injector.state()).on_path(nodes, ends):
        if link.impairment.loss < 100:
            notes.append(f"{link} ({suggest('heal')})")
    for fault in injector.faults():
        if isinstance(fault, Incident) or (isinstance(fault, ProcessFault) and fault.program):
            notes.append(f"{fault} ({suggest('heal')})")
        elif isinstance(fault, ProcessFault) and (fault.kind == SLOW or fault.machine in _SERVERS):
            notes.append(fault.with_remedy())
    return notes
