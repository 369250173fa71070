"""Diagnoses a running cluster, without the findings that vanish as it converges."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core import causes
from podwire.emulator.diagnosis.gather import gather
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


async def settled_findings(
    api: RestClient,
    fetch_status: Callable[[], Awaitable[ClusterStatus]],
    transport: Connector = UNIX_SOCKETS,
) -> tuple[list[Finding], Evidence]:
    """Return the findings and notes, and their evidence; it looks twice if one may be transient."""
    evidence = await gather(api, await fetch_status(), transport)
    first = causes.examine(evidence)
    problems = [each for each in first if not each.is_note]
    if causes.lasting(problems, ()) == problems:
        return first, evidence
    await asyncio.sleep(SETTLE_S)
    status = await fetch_status()
    evidence = await gather(api, status, transport, known=_uninvolved(evidence, problems))
    return causes.lasting(causes.examine(evidence), first), evidence


def _uninvolved(evidence: Evidence, findings: list[Finding]) -> dict[str, NodeState]:
    """Return the states that need no second look."""
    if len(evidence.nodes) <= MAX_MACHINES_READ_TWICE or not all(each.node for each in findings):
        return {}
    named = {name for each in findings for name in (each.node, each.peer)}
    return {name: state for name, state in evidence.nodes.items() if name not in named}
