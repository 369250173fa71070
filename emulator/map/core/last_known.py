"""Keeps the findings that cannot be checked while the API server is unavailable."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.causes import diagnose

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.map.core.snapshot import Snapshot


def without_objects(evidence: Evidence, api_error: str) -> Evidence:
    """Return what is known without the API server, for each IP version."""
    origin = evidence.origin and without_objects(evidence.origin, api_error)
    return replace(evidence, objects={}, dns_logs={}, api_error=api_error, origin=origin)


def last_known(
    findings: Sequence[Finding], evidence: Evidence, last: Snapshot | None
) -> tuple[Finding, ...]:
    """Return the findings of ``last`` that need objects, if these are unavailable."""
    if last is None or not evidence.api_error or not last.findings:
        return ()
    kept = last.last_known
    if not last.evidence.api_error:
        blind = without_objects(last.evidence, evidence.api_error)
        visible = {(each.kind, each.node) for each in diagnose(blind)}
        kept = tuple(each for each in last.findings if (each.kind, each.node) not in visible)
    current = {(each.kind, each.subject) for each in findings}
    return tuple(each for each in kept if (each.kind, each.subject) not in current)


def as_last_known(finding: Finding) -> Finding:
    """Return a finding with the label that the page shows."""
    return replace(finding, cause=f"Last known: {finding.cause}")
