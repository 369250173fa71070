"""Keeps the findings that cannot be checked while the API server is unavailable."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.causes import diagnose

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.map.core.snapshot import Snapshot

LAST_KNOWN: Final = "Last known: "


def without_objects(evidence: Evidence, api_error: str) -> Evidence:
    """Return what is known without the API server, for each IP version."""
    origin = evidence.origin and without_objects(evidence.origin, api_error)
    return replace(evidence, objects={}, dns_logs={}, api_error=api_error, origin=origin)


def with_last_known(
    findings: Sequence[Finding], evidence: Evidence, last: Snapshot | None
) -> list[Finding]:
    """Return ``findings``, and those of ``last`` that need objects if these are unavailable."""
    if last is None or not evidence.api_error:
        return [*findings]
    if last.evidence.api_error:
        kept = [each for each in last.findings if each.cause.startswith(LAST_KNOWN)]
    else:
        blind = without_objects(last.evidence, evidence.api_error)
        visible = {(each.kind, each.node) for each in (diagnose(blind) if last.findings else ())}
        kept = [
            replace(each, cause=LAST_KNOWN + each.cause)
            for each in last.findings
            if (each.kind, each.node) not in visible
        ]
    current = {(each.kind, each.subject) for each in findings}
    return [*findings, *(each for each in kept if (each.kind, each.subject) not in current)]
