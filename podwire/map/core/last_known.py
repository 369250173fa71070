"""Keeps what cannot be read at present: findings without the API server, and nodes' subnets.

Many findings, such as a Service without endpoints, are derived from the API's objects.  Without the
objects they would vanish from the map, as if the outage had resolved them.  The map therefore keeps
showing them with the label "Last known" until the API server is back.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.causes import diagnose
from podwire.map.core.keys import finding_identity

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.map.core.snapshot import Snapshot


def without_objects(evidence: Evidence, api_error: str) -> Evidence:
    """Return what is known without the API server, for each IP version."""
    origin = None
    if evidence.origin is not None:
        origin = without_objects(evidence.origin, api_error)
    return replace(evidence, objects={}, dns_logs={}, api_error=api_error, origin=origin)


def last_known(
    findings: Sequence[Finding], evidence: Evidence, last: Snapshot | None
) -> tuple[Finding, ...]:
    """Return the findings of the ``last`` snapshot that an outage of the API server now hides.

    ``findings`` and ``evidence`` are those of the present poll.
    """
    if last is None or not evidence.api_error or not last.findings:
        return ()
    hidden: Sequence[Finding]
    if last.evidence.api_error:
        hidden = last.last_known
    else:
        hidden = _findings_that_need_objects(last, evidence.api_error)
    current = set(map(finding_identity, findings))
    return tuple(finding for finding in hidden if finding_identity(finding) not in current)


def _findings_that_need_objects(snapshot: Snapshot, api_error: str) -> list[Finding]:
    """Return the findings that a diagnosis of the same moment would miss without the objects."""
    remaining = diagnose(without_objects(snapshot.evidence, api_error))
    visible = {(finding.kind, finding.node) for finding in remaining}
    return [finding for finding in snapshot.findings if (finding.kind, finding.node) not in visible]


def last_subnets(evidence: Evidence, last: Snapshot | None) -> dict[tuple[str, int], Sequence[str]]:
    """Return the subnets of the nodes that no longer respond, to which peers may still route."""
    if last is None:
        return {}
    unread = evidence.topology.by_name.keys() - evidence.nodes.keys()
    subnets = {known: value for known, value in last.last_subnets.items() if known[0] in unread}
    for name in unread & last.evidence.nodes.keys():
        for earlier in (last.evidence, *map(last.evidence.of_version, last.evidence.versions)):
            subnets[name, earlier.version] = earlier.nodes[name]["subnets"]
    return subnets


def as_last_known(finding: Finding) -> Finding:
    """Return a finding with the label that the page shows."""
    return replace(finding, cause=f"Last known: {finding.cause}")
