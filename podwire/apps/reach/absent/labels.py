"""Finds labels that satisfy some selectors and no others; pure.

The search starts with the simplest labels that meet the requirements.  While a forbidden selector
matches them, one of its terms must be false, so the search tries the negation of each term as a
further requirement.  It therefore finds labels whenever any exist.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.labels import Requirement

if TYPE_CHECKING:
    from collections.abc import Sequence

Terms = tuple[Requirement, ...]
# A value that no selector names.
OTHER: Final = "*"
# The problem is NP-complete, but the selectors of real policies need only a few steps.
MAX_STEPS: Final = 2000


class SearchLimitError(Exception):
    """The search has taken MAX_STEPS without a result."""


def find_labels(required: Terms, forbidden: Sequence[Terms] = ()) -> dict[str, str] | None:
    """Return labels that meet all ``required`` terms, and not all terms of any ``forbidden`` set.

    Returns None if there are none.  Raises SearchLimitError.
    """
    pending = [required]
    for _ in range(MAX_STEPS):
        if not pending:
            return None
        terms = pending.pop()
        labels = _simplest(terms)
        if labels is None:
            continue
        matching = [other for other in forbidden if all(term.matches(labels) for term in other)]
        if not matching:
            return labels
        for term in reversed(min(matching, key=len)):
            pending.append((*terms, term.negated()))
    raise SearchLimitError


def _simplest(terms: Terms) -> dict[str, str] | None:
    """Return the fewest labels that meet all terms, or None if the terms contradict each other."""
    by_key = defaultdict(list)
    for term in terms:
        by_key[term.key].append(term)
    labels: dict[str, str] = {}
    for key, of_key in by_key.items():
        candidates = [{}, {key: OTHER}]
        for term in of_key:
            candidates += [{key: value} for value in term.values]
        for candidate in candidates:
            if all(term.matches(candidate) for term in of_key):
                labels |= candidate
                break
        else:
            return None
    return labels
