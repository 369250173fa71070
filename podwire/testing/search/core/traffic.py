"""States which link faults of a search's passed runs matched the user's packets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.testing.search.core.scope import form_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.testing.search.core.steps import Step

# For each kind of link fault: how many such faults had each of the RESULTS.
Traffic = dict[str, dict[str, int]]

MATCHED, MISSED, UNKNOWN = "matched", "missed", "unknown"
RESULTS: Final = (MATCHED, MISSED, UNKNOWN)


def of_run(counts: Iterable[tuple[Step, int | None]]) -> Traffic:
    """Return the traffic of one run, from each link fault's packets; None is an unknown count."""
    parts = []
    for step, packets in counts:
        result = UNKNOWN if packets is None else MATCHED if packets else MISSED
        parts.append({form_of(step) or step.fault: {result: 1}})
    return merged(parts)


def merged(parts: Iterable[Traffic]) -> Traffic:
    """Return the sum of several runs or workers."""
    traffic: Traffic = {}
    for part in parts:
        for kind, results in part.items():
            total = traffic.setdefault(kind, dict.fromkeys(RESULTS, 0))
            for result, faults in results.items():
                total[result] += faults
    return dict(sorted(traffic.items()))


def lines_of(traffic: Traffic, tried: Sequence[str]) -> list[str]:
    """Return at most three lines, which divide the ``tried`` kinds by what their faults matched."""
    matched, missed, uncounted = [], [], []
    for kind in tried:
        results = traffic.get(kind, dict.fromkeys(RESULTS, 0))
        known = results[MATCHED] + results[MISSED]
        unknown = f", {results[UNKNOWN]} more unknown" if results[UNKNOWN] else ""
        text = f"{kind} ({results[MATCHED]} of {known}{unknown})"
        if results[MATCHED]:
            matched.append(text)
        elif known:
            missed.append(text)
        else:
            uncounted.append(kind)
    groups = {
        "matched your packets": matched,
        "matched none of your packets": missed,
        "packets not counted": uncounted,
    }
    return [f"{heading}: {', '.join(kinds)}" for heading, kinds in groups.items() if kinds]
