"""Turns the flows that fail into findings, with the explainers of a trace.

``diagnose`` has two sources of findings: checks of the cluster's state, and imagined connections
that fail.  One fault usually shows in both, and breaks many connections.  So ``losses`` keeps one
example of each kind of failure, and ``with_outcomes`` explains the examples and merges the causes
into the findings of the checks, so that each fault is reported once.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core import causes
from podwire.diagnosis.core.changes.listing import all_with_changes
from podwire.diagnosis.core.explainers import symptoms
from podwire.diagnosis.core.flows.flow_plan import server_of
from podwire.diagnosis.core.flows.multipath import depends_on_next_hop
from podwire.diagnosis.core.history.losses import flows_of_clients
from podwire.diagnosis.core.model.attempt import Attempt, Client, Destination
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    about_machine,
    replacing,
    with_effect,
)
from podwire.diagnosis.core.model.obstacle import (
    API_SERVER,
    MAX_REPAIRED,
    in_natural_order,
)
from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.diagnosis.core.packets.journey import journey_of, with_port
from podwire.diagnosis.core.policies.drops import is_intended
from podwire.diagnosis.core.routing.added_addresses import has_unroutable_peers
from podwire.diagnosis.core.routing.relevance import worded_as_note
from podwire.diagnosis.core.services.addresses import frontend_of
from podwire.diagnosis.core.services.standby import has_only_local_clients
from podwire.diagnosis.core.views.objects import label, subject
from podwire.diagnosis.core.views.places import machine_with
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text import phrases
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.model.attempt import Exchange, Failure, Flow
    from podwire.diagnosis.core.model.evidence import Evidence

# The different failures that are explained; each can take a few milliseconds.
MAX_LOSSES: Final = 48
# These settings exist to reject some clients.
_INTENDED: Final = (FindingKind.SOURCE_RANGES, FindingKind.PINGS_IGNORED)
_STRAY: Final = (FindingKind.STRAY_ROUTE, FindingKind.STRAY_ADDRESS)
# A larger share would be printed as "About 100 %".
_NEARLY_ALL_PERCENT: Final = 99.5


def losses(failures: Iterable[Failure], evidence: Evidence) -> list[Attempt]:
    """Return one example of each kind of failure, except where a policy works as written."""
    examples: dict[object, Attempt] = {}
    for failure in failures:
        view = evidence.of_version(version_of(failure.flow.address))
        probed_pod = _pod_probed_by_kubelet(failure.flow, view)
        server = server_of(failure.flow, view)
        for exchange in failure.exchanges:
            # A kubelet's failed probe makes its pod unready, so each pod needs an example.
            kind: object = _kind_of_failure(exchange), probed_pod, server
            if _is_unused_hairpin(failure.flow.source, exchange, view):
                kind = FindingKind.HAIRPIN_OFF, failure.flow.node
            if server and (known := examples.get(kind)):
                nodes = tuple(dict.fromkeys((*known.cut_off_nodes, failure.flow.node)))
                examples[kind] = replace(known, cut_off_nodes=nodes)
            if kind in examples or len(examples) == MAX_LOSSES:
                continue
            attempt = attempt_of(failure, exchange, view)
            if not is_intended(attempt, view):
                examples[kind] = attempt
    return list(examples.values())


def _pod_probed_by_kubelet(flow: Flow, evidence: Evidence) -> str:
    """Return a flow's destination if it is a pod and the source is that pod's node, else ""."""
    pod = evidence.pods_by_address.get(flow.address)
    if pod and dig(pod, "status", "hostIP") == flow.source:
        return flow.address
    return ""


def _is_unused_hairpin(source: str, exchange: Exchange, evidence: Evidence) -> bool:
    """Return whether a pod misses itself behind a Service, as configured, and has never tried."""
    end = journey_of(exchange).end
    if end is None or end["reason"] != "fdb_miss" or end["header"]["dst"] != source:
        return False
    if exchange.endpoint != source or source not in evidence.pods_by_address:
        return False
    is_as_configured = not any(each["pod"] for each in evidence.nodes[end["node"]]["mismatches"])
    # A bridge logs its drops with the translated destination.
    tried = {(each.source, each.address) for each in evidence.derived(flows_of_clients)}
    return is_as_configured and (source, source) not in tried


def _without_hairpin(node: str) -> Finding:
    """Return the note about a bridge whose configuration does not ask for hairpin mode."""
    problem = f"{node}'s CNI configuration leaves hairpin mode off"
    so = "its pods cannot reach themselves through a Service; none has tried recently"
    remedy = 'If they need to, set "hairpinMode": true there, and recreate them.'
    note = about_machine(FindingKind.HAIRPIN_OFF, Depth.CONFIGURATION, node, problem, remedy, so=so)
    return replace(note, is_note=True)


def _kind_of_failure(exchange: Exchange) -> object:
    """Return a value that is equal for exchanges that failed at one place for one reason."""
    end = journey_of(exchange).end
    if end is None:
        return exchange.address, exchange.port
    # One rule drops the packets for many destinations, whereas each may lack its own route.
    detail = end["rule"]["text"] if end["rule"] else end["header"]["dst"]
    return end["node"], end["netns"], end["reason"], version_of(exchange.address), detail


def attempt_of(failure: Failure, exchange: Exchange, evidence: Evidence) -> Attempt:
    """Return the attempt that a trace of one failed path of a flow would have made."""
    flow = failure.flow
    client = Client(label=flow.node, node=flow.node, ip=flow.source)
    if pod := evidence.pods_by_address.get(flow.source):
        client = client._replace(label=label(pod), pod=name_of(pod), namespace=namespace_of(pod))
    target = Destination(with_port(flow.address, flow.port), flow.address, flow.port, flow.protocol)
    if frontend := frontend_of(exchange, evidence):
        target = target.standing_for(*subject("Service", frontend.service))
    elif server := evidence.pods_by_address.get(flow.address):
        target = target.standing_for(*subject("Pod", server))
    attempt = Attempt(client, target, exchanges=(exchange,), share=failure.share)
    if name := server_of(flow, evidence):
        return replace(attempt, server=name, cut_off_nodes=(flow.node,))
    return attempt


def with_outcomes(lost: Iterable[Attempt], evidence: Evidence) -> list[Finding]:
    """Return the findings of the checks, and the causes of losses that are not among them.

    A loss without a known cause is reported only if no other loss at its place has one.
    """
    findings = checked = causes.examine(evidence)
    # The keys are a machine, and its kernel's reason for the drop.
    unexplained: dict[tuple[str, str], Finding] = {}
    explained: set[tuple[str, str]] = set()
    # By the kind and the subject of its cause.
    attempts: dict[object, Attempt] = {}
    for attempt in lost:
        view = evidence.of_version(version_of(attempt.client.ip))
        node, reason = attempt.client.node, ""
        if end := journey_of(attempt.exchanges[0]).end:
            node, reason = end["node"], end["reason"]
        if _is_unused_hairpin(attempt.client.ip, attempt.exchanges[0], view):
            findings = list(dict.fromkeys((*findings, _without_hairpin(node))))
            continue
        cause = causes.explain(attempt, view)
        if cause is not None and cause.kind == FindingKind.NO_LINK and not attempt.client.pod:
            continue  # nodes are meant to reach only their neighbors
        if cause is None or cause.depth is Depth.UNKNOWN:
            cause = unexplained.setdefault((node, reason), _unexplained(attempt, node, view))
        else:
            explained.add((node, reason))
            effects = cause.effects
            cause = _generalized(cause, attempt, view)
            findings = _with_cause(findings, cause, attempt, view)
            if evidence.has_custom_network:
                # Only lost packets show how such a network has reacted to a fault.
                findings = _with_effects(findings, cause, effects)
        attempts.setdefault((cause.kind, cause.subject), attempt)
    for place, finding in unexplained.items():
        if place not in explained:
            findings.append(finding)
    findings = [worded_as_note(each) if each in checked else each for each in findings]
    return all_with_changes(causes.ranked(findings), attempts, evidence)


def unchecked(machine: str, error: str) -> Finding:
    """Return the note about a machine that did not follow the flows."""
    cause = f"The connections through {machine} were not checked ({error})"
    remedy = "Try again."
    finding = about_machine(FindingKind.NOT_CHECKED, Depth.UNKNOWN, machine, cause, remedy)
    return replace(finding, is_note=True)


def joined(checked: Sequence[Finding], earlier: Iterable[Finding]) -> list[Finding]:
    """Return the findings of new checks, and the ``earlier`` findings about other faults."""
    known: set[object] = set()
    for finding in checked:
        known |= _identifiers(finding)
    others = [finding for finding in earlier if known.isdisjoint(_identifiers(finding))]
    return causes.ranked((*checked, *others))


def _generalized(cause: Finding, attempt: Attempt, evidence: Evidence) -> Finding:
    """Turn the cause of one attempt into a finding about the cluster, as the checks report it."""
    if cause.kind == FindingKind.NO_LINK:
        return replace(cause, is_note=True)
    if cause.kind == FindingKind.POLICY_SERVICE_PORT:
        cause = replace(cause, kind=FindingKind.POLICY_PORT)
    if cause.kind == FindingKind.ROUTING_LOOP and not cause.consequence:
        # A loop catches requests too, even if this attempt lost its reply there.
        cause = replace(cause, cause=f"{cause.problem}.")
    cause = _as_obstacle(cause, attempt, evidence)
    return replace(cause, is_note=_is_harmless(cause, attempt, evidence))


def _with_cause(
    findings: Sequence[Finding], cause: Finding, attempt: Attempt, evidence: Evidence
) -> list[Finding]:
    """Add the cause of an attempt to the findings, unless they already report that fault."""
    root = same_fault(cause, findings)
    # An unusual state that makes traffic fail is more than a note.
    if root is None or (root.is_note and not cause.is_note):
        others = [finding for finding in findings if finding is not root]
        root = with_effect(cause, f"{_what_fails(attempt)}.")
        findings = [*others, root]
    findings = _with_consequences(root, findings, attempt, evidence)
    if attempt.cut_off_nodes and cause.depth >= Depth.FIREWALL:
        findings = _with_effects(findings, cause, [f"{_what_fails(attempt)}."])
    return findings


def _with_effects(findings: list[Finding], cause: Finding, effects: Sequence[str]) -> list[Finding]:
    """Add effects to the finding that is about the same fault as ``cause``."""
    root = same_fault(cause, findings)
    if root is None:
        return findings
    merged = replace(root, effects=tuple(dict.fromkeys((*root.effects, *effects))))
    return [merged if finding is root else finding for finding in findings]


def same_fault(cause: Finding, findings: Sequence[Finding]) -> Finding | None:
    """Return the first finding that is about the same fault as ``cause``, or None."""
    for finding in findings:
        is_named = finding.kind == cause.kind and f"{cause.problem}." in finding.effects
        if is_named or _identifiers(cause) & _identifiers(finding):
            return finding
    return None


def _with_consequences(
    root: Finding, findings: Sequence[Finding], attempt: Attempt, evidence: Evidence
) -> list[Finding]:
    """Turn the findings that follow from the cause of a lost flow into effects of that ``root``."""
    ends = {attempt.client.node, machine_with(evidence, attempt.destination.host)}
    if attempt.server:
        ends = {attempt.client.node, attempt.server}
    merged = root
    remaining = []
    for finding in findings:
        is_on_path = _follows_from(root, finding, attempt.destination, ends)
        if is_on_path or _ends_sessions(root, finding, evidence):
            merged = replacing(with_effect(merged, finding.cause), finding)
        else:
            remaining.append(finding)
    return [merged if finding is root else finding for finding in remaining]


def _follows_from(root: Finding, finding: Finding, target: Destination, ends: set[str]) -> bool:
    """Return whether a finding is a failed session or kubelet's probe on the path of a lost flow.

    ``root`` is the cause of the loss, and ``ends`` are the machines of the flow's two ends.
    """
    if root.is_note or root.depth >= finding.depth:
        return False
    if finding.kind in (FindingKind.SESSION_DOWN, FindingKind.LINK_BROKEN):
        return {finding.node, finding.peer} == ends
    if finding.kind != FindingKind.POD_PROBE:
        return False
    is_target = finding.subject == (target.kind, target.name, target.namespace)
    is_within_node = len(ends) == 1
    return (is_target and is_within_node) or finding.subject == root.subject


def _ends_sessions(root: Finding, finding: Finding, evidence: Evidence) -> bool:
    """Return whether a node's stray routes discard the packets of all its failed sessions."""
    if root.is_note or root.kind != FindingKind.STRAY_ROUTE or root.node not in evidence.nodes:
        return False
    is_its_session = finding.kind == FindingKind.SESSION_DOWN and finding.node == root.node
    return is_its_session and has_unroutable_peers(evidence, root.node)


def _as_obstacle(cause: Finding, attempt: Attempt, evidence: Evidence) -> Finding:
    """Return the failed link, firewall or kernel state of which a cause is one instance."""
    exchange = attempt.exchanges[0]
    near = attempt.client.node
    far = machine_with(evidence, exchange.endpoint or exchange.address)
    for obstacle in obstacles(evidence):
        if obstacle.finding.depth != cause.depth or obstacle.finding.is_note:
            continue
        # Restoring a daemon's rules removes no route or address.
        if cause.kind in _STRAY and obstacle.finding.kind == FindingKind.RULES_MISMATCH:
            continue
        if cause.node in obstacle.nodes or (obstacle.is_physical and obstacle.separates(near, far)):
            return obstacle.finding
    return cause


def _is_harmless(cause: Finding, attempt: Attempt, evidence: Evidence) -> bool:
    """Return whether no real client is known to suffer from a cause, so that it is only a note."""
    if cause.kind == FindingKind.TRAFFIC_POLICY:
        if attempt.client.pod:
            return has_only_local_clients(cause.subject, evidence)
        # A client can avoid the nodes without endpoints, unless a route chooses the node for it.
        return not depends_on_next_hop(attempt.share, attempt.exchanges)
    # A ping only represents the traffic of a pod that serves no port.
    is_filtered_ping = not attempt.destination.port and cause.depth is Depth.FIREWALL
    return is_filtered_ping or cause.kind in _INTENDED


def _identifiers(finding: Finding) -> set[object]:
    """Return values of which the findings about one fault share at least one."""
    return {finding.problem, finding.remedy, (finding.kind, finding.subject)}


def _what_fails(attempt: Attempt) -> str:
    """Return a sentence, without a period, about the connections that an attempt represents."""
    target = attempt.destination
    percent = attempt.share * 100
    connections = "Connections"
    if percent <= _NEARLY_ALL_PERCENT:
        connections = f"About {percent:.0f} % of the connections"
    name = target.label
    if target.kind:
        name = f"{target.kind} {target.name} ({target.label})"
    if nodes := attempt.cut_off_nodes:
        names = phrases.listed(in_natural_order(nodes), MAX_REPAIRED)
        server = "the API server" if attempt.server == API_SERVER else attempt.server
        return f"New connections from {names} to {server} ({name}) fail"
    return f"{connections} from {attempt.client.label} to {name} fail"


def _unexplained(attempt: Attempt, node: str, evidence: Evidence) -> Finding:
    """Describe a loss at ``node`` whose cause is unknown, and suggest a trace of it."""
    client, target = attempt.client, attempt.destination
    last_hop = symptoms.last_hop(attempt.exchanges[0], evidence.pod_names)
    cause = f"{_what_fails(attempt)} for an unknown reason; {last_hop}"
    options = ["-v"]
    if target.protocol == "udp":
        options.append("--udp")
    if client.namespace != "default":
        options += ["-n", client.namespace]
    trace = suggest("trace", *options, client.pod or client.node, target.label)
    remedy = Remedy("See each step", trace)
    return about_machine(FindingKind.TRAFFIC_LOST, Depth.UNKNOWN, node, cause, remedy)
