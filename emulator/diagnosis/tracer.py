"""``podwire trace``: probes a target as a client would, and explains the result."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.agents import networks
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.client.status import machines_of
from podwire.emulator.cluster.faults.targets import laptop_hint
from podwire.emulator.diagnosis.backends import with_backend
from podwire.emulator.diagnosis.core import reasons, symptoms
from podwire.emulator.diagnosis.core.attempt import Attempt
from podwire.emulator.diagnosis.core.causes import explain
from podwire.emulator.diagnosis.core.explainers.service_failures import judged
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.objects import services_named
from podwire.emulator.diagnosis.core.policies.ineffective import policy_notes
from podwire.emulator.diagnosis.core.routing.sandboxes import unconnected_pods
from podwire.emulator.diagnosis.core.services.addresses import is_unused
from podwire.emulator.diagnosis.core.services.pods import why_not_ready
from podwire.emulator.diagnosis.core.suspects import suspects, way_of
from podwire.emulator.diagnosis.daemons import with_dns_reviews, with_reasons
from podwire.emulator.diagnosis.gather import gather, versions_of, why_down
from podwire.emulator.diagnosis.lasting_findings import underlying
from podwire.emulator.diagnosis.prober import Options, Prober
from podwire.emulator.diagnosis.sender import Sender
from podwire.emulator.diagnosis.targets import Targets
from podwire.emulator.diagnosis.trace_result import Traced
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.net.addr import address_or_none, format_ip, is_port
from podwire.emulator.net.faults import SLOW, Incident, LinkFault, ProcessFault

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Container, Sequence

    from podwire.emulator.cluster.faults.injector import Injector
    from podwire.emulator.diagnosis.core.attempt import Destination
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.targets import Target
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

# A failed trace inspects a cluster of up to this size whole.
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
    why = why_down(status["controlplane"])
    targets = Targets(cast("RestClient", _NoApi()) if why else api, status, namespace, version)
    try:
        client, wanted = await targets.client(source), await targets.target(target, udp=udp)
    except ApiUnreachableError:
        if why:
            raise PodwireError(f"only nodes and addresses can be traced: {why}") from None
        raise
    if targets.version == 6 and 6 not in versions_of(status):
        raise UsageError(
            "tracing IPv6 needs a cluster with IPv6; start one with '--ip-family dual'"
        )
    client = client.of_version(targets.version)
    if client.addresses and not client.ip:
        raise UsageError(
            f"FROM: {client.label} has no IPv{targets.version} address; "
            "a cluster with '--ip-family dual' has both families"
        )
    found, reached = Traced(Attempt(client, wanted.destination)), {client.node}
    if client.ip:
        options = _options(injector, status, timeout_s, insecure)
        async with Sender(status, transport, client) as sender:
            found = await _probe(prober := Prober(sender, targets, options), wanted)
            if not version and (lookup := found.attempt.lookup):
                found = await _preferred(found, lookup.versions, prober, udp)
        reached = {*sender.nodes, *sender.silent}
    evidence = await _evidence_for(found, reached, api, status, transport)
    attempt = await with_dns_reviews(found.attempt, evidence, status, transport)
    # The failure of a proxy's own attempt is the cause of its client's.
    used = (attempt.backend or attempt).client.ip
    evidence = evidence.of_version(version_of(used) if used else targets.version)
    evidence = await with_reasons(evidence, [attempt.backend or attempt], status, transport)
    if not found.delivered:
        _check_brackets(target, evidence)
    probes = [e._replace(exchange=judged(attempt, e.exchange, evidence)) for e in found.probes]
    exchanges = tuple(judged(attempt, each, evidence) for each in attempt.exchanges)
    attempt = replace(attempt, exchanges=exchanges)
    last = attempt.backend or attempt
    finding = _without_address(attempt, evidence) or explain(last, evidence)
    finding = finding or symptoms.describe(last, evidence.pod_names)
    if finding:
        finding = await underlying(finding, way_of(last, evidence), evidence, status, transport)
    if client.ip and not attempt.made_for("connect"):
        _check_that_it_exists(attempt, finding, evidence)
    notes = [*dict.fromkeys(found.notes)]
    if finding and finding == reasons.explain(last, evidence, finding):
        notes += finding.effects[:MAX_DECISIONS_SHOWN]
    notes += [each async for each in _unseen_faults(injector, attempt)]
    notes += policy_notes(attempt, evidence)
    hidden = networks.find(status["network"]).hidden_comments if status["network"] else ""
    return Traced(attempt, probes, notes, finding, hidden, evidence.pod_names, evidence)


async def _probe(prober: Prober, wanted: Target) -> Traced:
    attempt = await with_backend(prober, wanted, await prober.attempt(wanted))
    return Traced(attempt, prober.probes, prober.notes)


async def _preferred(first: Traced, versions: Sequence[int], like: Prober, udp: bool) -> Traced:
    """Probe the other IP version of a name, and return the result of the first of ``versions``."""
    other = 4 if like.targets.version == 6 else 6
    client, names = like.sender.client.of_version(other), like.targets.of_version(other)
    if other not in versions or not client.ip:
        return first
    wanted = await names.target(first.attempt.destination.label, udp=udp)
    second = await _probe(Prober(like.sender.of_client(client), names, like.options), wanted)
    if versions[0] == other:
        first, second = second, first
    if len(versions) == 1 or first.delivered == second.delivered:
        return first
    note = f"the client prefers IPv{versions[0]}; over IPv{versions[1]}: {second.outcome}"
    return replace(first, notes=[*first.notes, note])


async def _evidence_for(
    found: Traced, reached: set[str], api: RestClient, status: ClusterStatus, transport: Connector
) -> Evidence:
    """Read the reached machines; after a failure also the suspects, or a small cluster whole."""
    if found.delivered:
        return await gather(api, _with_only(status, reached), transport)
    machines = machines_of(status)
    if len(machines) <= SMALL_CLUSTER:
        return await gather(api, status, transport)
    names = reached | {each["name"] for each in machines if why_down(each)}
    evidence = await gather(api, _with_only(status, names), transport)
    if more := suspects(found.attempt, evidence)[:MAX_SUSPECTS]:
        inspected = _with_only(status, {*names, *more})
        evidence = await gather(api, inspected, transport, known=evidence.nodes)
    return evidence


class _NoApi:
    """In place of an API server that is at fault."""

    async def get(self, *args: Any, **options: Any) -> Any:
        raise ApiUnreachableError("the control plane is down", sent=False)

    list = get


def _options(
    injector: Injector, status: ClusterStatus, timeout_s: float | None, insecure: bool
) -> Options:
    links = [each.impairment for each in injector.faults() if isinstance(each, LinkFault)]
    has_delay = any(each.delay_s or each.rate for each in links)
    has_loss = any(0 < each.loss < 100 or each.corrupt for each in links)
    for segment in items(status, "topology", "segments"):
        has_delay |= bool(segment.get("delay_s") or segment.get("rate"))
        has_loss |= bool(segment.get("loss"))
    return Options(timeout_s, insecure, has_delay, has_loss)


def _with_only(status: ClusterStatus, machines: Container[str]) -> ClusterStatus:
    return {
        **status,
        "nodes": [each for each in status["nodes"] if each["name"] in machines],
        "clients": [each for each in status.get("clients", ()) if each["name"] in machines],
        "routers": [each for each in status.get("routers", ()) if each["name"] in machines],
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
    for obstacle in unconnected_pods(evidence):
        if (subject.namespace, subject.name) in obstacle.pods:
            return obstacle.finding
    pod = evidence.get(*subject)
    return (pod and why_not_ready(pod, evidence)) or Finding(
        FindingKind.NO_ADDRESS,
        Depth.WORKLOAD,
        f"Pod {subject.name} has no address yet.",
        f"See '{Command('kubectl describe pod', (subject.name, '-n', subject.namespace))}'.",
        subject,
    )


def _is_stale(target: Destination, evidence: Evidence) -> bool:
    """Return whether the probes went to an address that the target pod has lost."""
    key = target.namespace, target.name
    return any(key in each.pods for each in unconnected_pods(evidence))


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
    if attempt.lookup and attempt.lookup.error not in ("NXDOMAIN", "NODATA", "SERVFAIL", "REFUSED"):
        return  # no server has said that it does not exist
    is_known = finding is not None and finding.depth != Depth.UNKNOWN
    raise UsageError(
        f"TO: {name!r} is not an address, a node, or a pod or Service in namespace {namespace!r}"
        f"{laptop_hint(name)}"
        + (f"\nCause:  {finding.cause}\nRemedy: {finding.remedy}" if finding and is_known else "")
    )


async def _unseen_faults(injector: Injector, attempt: Attempt) -> AsyncIterator[str]:
    """Describe the injected faults that leave no step in a trace."""
    connects = attempt.made_for("connect")
    nodes = (step["node"] for each in connects for step in each.steps)
    ends = {attempt.client.ip, *(ip for each in connects for ip in (each.address, each.endpoint))}
    for link in (await injector.state()).on_path(nodes, ends):
        if link.impairment.loss < 100:
            yield f"{link} ({suggest('heal')})"
    for fault in injector.faults():
        if isinstance(fault, Incident) or (isinstance(fault, ProcessFault) and fault.program):
            yield f"{fault} ({suggest('heal')})"
        elif isinstance(fault, ProcessFault) and (fault.kind == SLOW or fault.machine in _SERVERS):
            yield fault.with_remedy()
