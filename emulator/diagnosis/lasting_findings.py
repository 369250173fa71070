"""Diagnoses a running cluster, without the findings that vanish as it converges."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core import causes, outcomes
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, with_effect
from podwire.emulator.diagnosis.core.flow_plan import planned_flows
from podwire.emulator.diagnosis.core.objects import machine_of
from podwire.emulator.diagnosis.daemons import with_reasons
from podwire.emulator.diagnosis.gather import gather
from podwire.emulator.diagnosis.walker import walk
from podwire.emulator.host.control.transport import UNIX_SOCKETS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

# Daemons apply a change within this time.
SETTLE_S: Final = 1.0
# With more machines, the second look reads only those that the findings name.
MAX_MACHINES_READ_TWICE: Final = 40
_OF_OTHER_TRAFFIC: Final = (
    FindingKind.SESSION_DOWN,
    FindingKind.POD_PROBE,
    FindingKind.POD_NODE_DOWN,
)


async def settled_findings(
    api: RestClient,
    fetch_status: Callable[[], Awaitable[ClusterStatus]],
    transport: Connector = UNIX_SOCKETS,
) -> tuple[list[Finding], Evidence]:
    """Return the findings and notes, and their evidence; it looks twice if one may be transient."""
    status = await fetch_status()
    evidence = await gather(api, status, transport, lean=True)
    first = await findings_of(evidence, status, transport)
    problems = [each for each in first if not each.is_note]
    if causes.lasting(problems, ()) == problems:
        return first, evidence
    await asyncio.sleep(SETTLE_S)
    status, known = await fetch_status(), _uninvolved(evidence, problems)
    evidence = await gather(api, status, transport, known=known, lean=True)
    return causes.lasting(await findings_of(evidence, status, transport), first), evidence


async def findings_of(
    evidence: Evidence, status: ClusterStatus, transport: Connector
) -> list[Finding]:
    """Return the findings and notes of one look: check the state, and follow flows through it."""
    failures, errors = await walk(status, transport, planned_flows(evidence))
    if lost := outcomes.losses(failures, evidence):
        evidence = await with_reasons(evidence, lost, status, transport)
    notes = [outcomes.unchecked(*each) for each in errors.items() if each[0] in evidence.nodes]
    return [*outcomes.with_outcomes(lost, evidence), *notes]


async def underlying(
    finding: Finding, way: set[str], evidence: Evidence, status: ClusterStatus, transport: Connector
) -> Finding:
    """Return the kernel's fault that explains a finding of a trace, or else ``finding``.

    It fails a session or a kubelet's probe, or for an unknown cause, it is on the probes' ``way``.
    """
    pod = evidence.get(*finding.subject) if finding.subject.kind == "Pod" else None
    node = machine_of(pod["spec"].get("nodeName", ""), evidence) if pod else ""
    ends = {node} if node else {finding.node, finding.peer}
    if finding.depth is Depth.UNKNOWN and way:
        ends = way
    elif finding.kind not in _OF_OTHER_TRAFFIC:
        return finding
    flows = [each for each in planned_flows(evidence) if each.node in ends]
    failures, _ = await walk(status, transport, flows)
    lost = outcomes.losses(failures, evidence)
    for each in outcomes.with_outcomes(lost, evidence.origin or evidence):
        is_own = each.subject.name in ends if each.subject.kind == "Pod" else each.node in ends
        if finding.kind == FindingKind.POD_PROBE:
            is_own = each.subject == finding.subject and each.kind != FindingKind.MTU
            is_own |= any(finding.problem in effect for effect in each.effects)
        if is_own and each.depth <= Depth.KERNEL and not each.is_note:
            return each if finding.depth is Depth.UNKNOWN else with_effect(each, finding.cause)
    return finding


def _uninvolved(evidence: Evidence, findings: list[Finding]) -> dict[str, NodeState]:
    """Return the states that need no second look."""
    if len(evidence.nodes) <= MAX_MACHINES_READ_TWICE or not all(each.node for each in findings):
        return {}
    named = {name for each in findings for name in (each.node, each.peer)}
    return {name: state for name, state in evidence.nodes.items() if name not in named}
