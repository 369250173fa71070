"""Finds the exchange of an attempt that its cause describes, so that the path can show it.

An attempt can have several exchanges that fail: the DNS query, and the SYNs to different endpoints.
Explainers return only a finding, whichever of them they looked at.  So each candidate is explained
again by itself, and the one that gives the same cause is the one that decided it.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.causes import explain
from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.packets.journey import journey_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

# Each takes a few milliseconds.
MAX_CANDIDATES: Final = 16


def explained_exchange(
    attempt: Attempt, finding: Finding | None, evidence: Evidence
) -> Exchange | None:
    """Return the exchange that a finding is about, or None if it does not single one out.

    A lookup without a traced query has no exchange, so the result is None for its cause too.
    """
    if finding is None or finding.depth is Depth.UNKNOWN:
        return None
    has_lookup_failed = attempt.lookup is not None and bool(attempt.lookup.error)
    candidates = _candidates(attempt, has_lookup_failed=has_lookup_failed)
    if len(candidates) + has_lookup_failed < 2:
        return None
    parts: list[tuple[Exchange | None, Attempt]] = []
    if has_lookup_failed:
        parts.append((None, replace(attempt, exchanges=attempt.made_for("lookup"))))
    for exchange in candidates:
        parts.append((exchange, replace(attempt, lookup=None, exchanges=(exchange,))))

    # The same problem can have another consequence for each packet.
    with_same_problem = []
    for shown, part in parts:
        cause = explain(part, evidence)
        if cause is None:
            continue
        if cause.cause == finding.cause:
            return shown
        if cause.problem == finding.problem:
            with_same_problem.append(shown)
    return with_same_problem[0] if with_same_problem else None


def _candidates(attempt: Attempt, *, has_lookup_failed: bool) -> list[Exchange]:
    """Return the different failed probes; if nothing failed, a connection to each endpoint."""
    probes = [exchange for exchange in attempt.exchanges if exchange.purpose != "lookup"]
    failed = [probe for probe in probes if probe.failed]
    if not failed and not has_lookup_failed:
        return list(attempt.made_for("connect")[:MAX_CANDIDATES])
    distinct: dict[object, Exchange] = {}
    for probe in failed:
        end = journey_of(probe).end
        place = end and (end["node"], end["netns"], end["reason"])
        distinct.setdefault((probe.purpose, probe.receiver, place), probe)
    return list(distinct.values())[:MAX_CANDIDATES]
