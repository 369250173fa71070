"""Diagnoses a running cluster, without the findings that vanish as it converges.

A cluster that has just been changed has faults for a moment: a route that is not installed yet, or
a pod that is not an endpoint yet.  So ``settled_findings`` looks twice, and reports such a finding
only if it has lasted.  A failed machine, link, firewall or daemon needs no second look.
Nor does a flow that had no fault at the first look, so only the others are walked again.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core import causes
from podwire.diagnosis.core.calls.dependencies import of_same_pods, with_explanations
from podwire.diagnosis.core.calls.stale_addresses import stale_notes
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.core.flows import outcomes
from podwire.diagnosis.core.flows.flow_plan import planned_flows
from podwire.diagnosis.core.flows.multipath import depends_on_next_hop, multipath_flows
from podwire.diagnosis.core.history.flapping import with_flaps
from podwire.diagnosis.core.history.losses import flows_of_clients
from podwire.diagnosis.core.model.finding import Depth, FindingKind, replacing, with_effect
from podwire.diagnosis.core.model.obstacle import API_SERVER, ETCD
from podwire.diagnosis.core.packets.unmasqueraded import unmasqueraded_in
from podwire.diagnosis.core.routing.relevance import witnesses
from podwire.diagnosis.core.stuck_pods import stuck_pod_notes
from podwire.diagnosis.core.views.objects import machine_of
from podwire.diagnosis.daemons import with_reasons
from podwire.diagnosis.failing_pods import FailingPods
from podwire.diagnosis.gather import gather
from podwire.diagnosis.trials import with_tried_remedies, with_tried_suspects
from podwire.diagnosis.walker import walk
from podwire.emulator.host.control.transport import UNIX_SOCKETS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.diagnosis.core.calls.dependencies import Explanation
    from podwire.diagnosis.core.model.attempt import Flow
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

# Daemons apply a change within this time.
SETTLE_S: Final = 1.0
# With more machines, the second look reads only those that the findings name.
MAX_MACHINES_READ_TWICE: Final = 40
# These follow from lost packets that a trace does not see: those of a daemon or of a kubelet.
_OF_OTHER_TRAFFIC: Final = (
    FindingKind.SESSION_DOWN,
    FindingKind.POD_PROBE,
    FindingKind.POD_NODE_DOWN,
)


async def settled_findings(
    api: RestClient,
    fetch_status: Callable[[], Awaitable[ClusterStatus]],
    transport: Connector = UNIX_SOCKETS,
    *,
    strict_probes: bool = False,
) -> tuple[list[Finding], Evidence]:
    """Return the findings and notes, and their evidence; it looks twice if one may be transient.

    The notes on stuck pods come last.  See ``Evidence`` for ``strict_probes``.
    """
    status = await fetch_status()
    evidence = await gather(api, status, transport, lean=True, strict_probes=strict_probes)
    cleared: set[Flow] = set()
    first, earlier = await look(evidence, status, transport, cleared)
    problems = [finding for finding in first if not finding.is_note]
    may_be_transient = causes.lasting(problems, ()) != problems
    if not may_be_transient:
        return [*first, *stuck_pod_notes(first, evidence)], evidence
    await asyncio.sleep(SETTLE_S)
    status = await fetch_status()
    known = _uninvolved(evidence, problems)
    evidence = await gather(
        api, status, transport, known=known, lean=True, strict_probes=strict_probes
    )
    second, explanations = await look(evidence, status, transport, cleared)
    seen = [*first, *of_same_pods(explanations, earlier, problems)]
    lasting = causes.lasting(second, seen)
    return [*lasting, *stuck_pod_notes(lasting, evidence)], evidence


async def look(
    evidence: Evidence,
    status: ClusterStatus,
    transport: Connector,
    cleared: set[Flow] | None = None,
) -> tuple[list[Finding], dict[Finding, Explanation]]:
    """Return the findings and notes, and the explanation of each symptom behind them.

    Flows that are ``cleared`` are not walked, and those without a fault are added to that set.
    """
    flows = list(dict.fromkeys((*planned_flows(evidence), *flows_of_clients(evidence))))
    failures, errors = await walk(status, transport, flows, cleared)
    # A second walk would wait again for a machine that has not responded.
    if not errors and (further_flows := multipath_flows(evidence)):
        further, errors = await walk(status, transport, further_flows, cleared)
        failures += [each for each in further if depends_on_next_hop(each.share, each.exchanges)]
    if not errors:
        evidence = await _with_working_flows(evidence, flows, status, transport)
    lost = outcomes.losses(failures, evidence)
    if lost:
        evidence = await with_reasons(evidence, lost, status, transport)
    elif cleared is not None and not errors:
        cleared.update(flows)  # also those that a policy denies as intended
    findings = with_flaps(outcomes.with_outcomes(lost, evidence), evidence)
    failing_pods = FailingPods(evidence, status, transport)
    upstream = await failing_pods.silent_upstream(evidence.dns_reviews)
    if upstream and not outcomes.same_fault(upstream, [e for e in findings if not e.is_note]):
        findings.append(upstream)
    explanations = await failing_pods.explain_all(findings)
    findings = causes.ranked([*with_explanations(findings, explanations), *stale_notes(evidence)])
    # Components are restored in the order in which they need each other.
    servers = [name for name in (ETCD, API_SERVER) if name in evidence.outages]
    findings.sort(key=lambda finding: [finding.node != name for name in servers])
    findings += await failing_pods.notes(findings)
    for machine, error in errors.items():
        # A machine that did not respond at all has its own finding.
        if machine in evidence.nodes:
            findings.append(outcomes.unchecked(machine, error))
    findings = await with_tried_remedies(findings, lost, evidence, status, transport)
    return [with_full_remedy(finding, evidence) for finding in findings], explanations


async def _with_working_flows(
    evidence: Evidence, flows: list[Flow], status: ClusterStatus, transport: Connector
) -> Evidence:
    """Walk the flows that can prove a kernel's differences harmless, and record those that work."""
    chosen = witnesses(flows, evidence)
    if not chosen:
        return evidence
    working: set[Flow] = set()
    await walk(status, transport, chosen, working)
    return evidence.with_facts(working_flows=[flow for flow in chosen if flow in working])


async def underlying(
    finding: Finding,
    passed: set[str],
    evidence: Evidence,
    status: ClusterStatus,
    transport: Connector,
) -> Finding:
    """Return the fault of a kernel or link that explains a finding of a trace, or else ``finding``.

    A failed session or kubelet's probe can result from lost packets that the trace did not see.
    So the flows from the finding's machines are walked.  For a finding with an unknown cause,
    ``passed`` takes their place: the names of the machines and pods that the probes have met.
    """
    if finding.depth is Depth.UNKNOWN and passed:
        machines = passed
    elif finding.kind in _OF_OTHER_TRAFFIC:
        machines = _machines_of(finding, evidence)
    else:
        return finding
    flows = [flow for flow in planned_flows(evidence) if flow.node in machines]
    failures, _ = await walk(status, transport, flows)
    lost = outcomes.losses(failures, evidence)
    # A lack of masquerading harms only the connections whose own steps show it.
    lost = [attempt for attempt in lost if not unmasqueraded_in(attempt, evidence)]
    evidence = await with_tried_suspects(evidence, lost, status, transport)
    for fault in outcomes.with_outcomes(lost, evidence.origin or evidence):
        if fault.depth > Depth.KERNEL or fault.is_note or not _concerns(fault, finding, machines):
            continue
        if finding.depth is Depth.UNKNOWN:
            return fault
        return replacing(with_effect(fault, finding.cause), finding)
    return finding


def _machines_of(finding: Finding, evidence: Evidence) -> set[str]:
    """Return the node of the pod that a finding is about, or else the two ends of its session."""
    if finding.subject.kind == "Pod" and (pod := evidence.get(*finding.subject)):
        node = machine_of(pod["spec"].get("nodeName", ""), evidence)
        if node:
            return {node}
    return {finding.node, finding.peer}


def _concerns(fault: Finding, finding: Finding, machines: set[str]) -> bool:
    """Return whether a fault is at a place where it can have caused a finding of a trace."""
    if finding.kind == FindingKind.POD_PROBE:
        # A kubelet's probe is too small for an MTU to matter.
        is_in_pod = fault.subject == finding.subject and fault.kind != FindingKind.MTU
        return is_in_pod or any(finding.problem in effect for effect in fault.effects)
    if fault.subject.kind == "Pod":
        return fault.subject.name in machines
    return fault.node in machines


def _uninvolved(evidence: Evidence, findings: list[Finding]) -> dict[str, NodeState]:
    """Return the states of the machines that need no second look."""
    if len(evidence.nodes) <= MAX_MACHINES_READ_TWICE:
        return {}
    involved: set[str] = set()
    for finding in findings:
        if not finding.node:
            return {}  # it may depend on any machine
        involved.update((finding.node, finding.peer))
    return {name: state for name, state in evidence.nodes.items() if name not in involved}
