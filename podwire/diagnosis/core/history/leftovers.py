"""Turns the findings about what a loop has left behind into effects of that loop."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.journal.machine_changes import origin_of
from podwire.diagnosis.core.model.finding import replacing
from podwire.diagnosis.core.routing.deviations import deviations_at, sentence
from podwire.diagnosis.core.views.places import place_at

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.history.repeated_changes import Repeated
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding


def with_leftovers(
    findings: Sequence[Finding], loop: Finding, repeated: Repeated, evidence: Evidence
) -> list[Finding]:
    """Merge the findings about the state that ``repeated`` has made into the finding ``loop``."""
    problems = problems_made_by(repeated, evidence)
    leftovers = [each for each in findings if each.problem in problems]
    for reported in findings:
        if reported.problem == loop.problem and not reported.is_note:
            effects = (*(each.cause for each in leftovers), *reported.effects)
            merged = replacing(replace(reported, effects=effects), *leftovers)
            remaining = [each for each in findings if each not in leftovers]
            return [merged if each is reported else each for each in remaining]
    return list(findings)


def problems_made_by(repeated: Repeated, evidence: Evidence) -> set[str]:
    """Return the sentences for the deviations of a machine that a repeated command has made."""
    changes = repeated.still_in_effect(evidence)
    if not changes:
        return set()
    problems = set()
    for version in evidence.versions:
        view = evidence.of_version(version)
        place = place_at(view, repeated.entries[-1].node)
        if place is None:
            continue
        for deviation in deviations_at(place, view):
            origin = origin_of(deviation, place.key, view)
            if origin and origin.change in changes:
                problems.add(sentence(place, deviation))
    return problems
