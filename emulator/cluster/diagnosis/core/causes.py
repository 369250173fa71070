"""Combines the explanations of all layers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.cluster.diagnosis.core.policies.drops import explain_drop
from podwire.emulator.cluster.diagnosis.core.policies.ineffective import (
    check_policies,
    explain_not_blocked,
)
from podwire.emulator.cluster.diagnosis.core.services.checks import check as check_services
from podwire.emulator.cluster.diagnosis.core.services.explainer import explain as explain_services

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.cluster.diagnosis.core.attempt import Attempt
    from podwire.emulator.cluster.diagnosis.core.evidence import Evidence
    from podwire.emulator.cluster.diagnosis.core.finding import Finding

# Each returns the cause of a failed or degraded attempt, or None if it is not in its layer.
EXPLAINERS: Final[tuple[Callable[[Attempt, Evidence], Finding | None], ...]] = (
    explain_drop,
    explain_not_blocked,
    explain_services,
)

# Each returns the problems of its layer, without a probe.
CHECKS: Final[tuple[Callable[[Evidence], Iterable[Finding]], ...]] = (
    check_services,
    check_policies,
)


def explain(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the root cause of a failed or degraded attempt; None if it is unknown."""
    return next(filter(None, (each(attempt, evidence) for each in EXPLAINERS)), None)


def diagnose(evidence: Evidence) -> list[Finding]:
    """Return the problems of a cluster, the most likely root cause first."""
    found = [finding for check in CHECKS for finding in check(evidence)]
    return sorted(found, key=lambda finding: finding.depth)
