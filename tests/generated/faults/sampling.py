"""Chooses few cases in which every valid pair of values occurs."""

from __future__ import annotations

import itertools
import random
from collections import defaultdict
from typing import TYPE_CHECKING

from tests.generated.faults.rows import CLUSTER_DIMENSIONS, Case

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from tests.generated.faults.rows import Row

# Two labels of a case, in alphabetical order.
Pair = tuple[str, str]


def all_cases(row: Row) -> list[Case]:
    """Return every valid case of a row."""
    dimensions = {**CLUSTER_DIMENSIONS, **row.dimensions}
    combinations = itertools.product(*dimensions.values())
    cases = (Case(row, dict(zip(dimensions, each, strict=True))) for each in combinations)
    return [case for case in cases if case.setup.is_valid and row.allows(case.values)]


def pairs_of(labels: Iterable[str]) -> set[Pair]:
    """Return the pairs that a case with these labels covers."""
    return {*itertools.combinations(sorted(labels), 2)}


class _Choices:
    """The valid cases of one row, by their labels."""

    def __init__(self, row: Row) -> None:
        self._cases = all_cases(row)
        self._with: dict[str, set[int]] = defaultdict(set)
        for index, case in enumerate(self._cases):
            for label in case.labels:
                self._with[label].add(index)
        self.pairs = {
            (one, other)
            for one, other in pairs_of(self._with)
            if not self._with[one].isdisjoint(self._with[other])
        }

    def complete(self, pair: Pair, missing: set[Pair], rng: random.Random) -> Case:
        """Return a case with this pair, adding each time the label that covers the most pairs."""
        chosen, left = [*pair], self._with[pair[0]] & self._with[pair[1]]

        def merit(label: str) -> tuple[int, bool, float]:
            covered = sum((min(label, each), max(label, each)) in missing for each in chosen)
            # Virtual time is cheaper, and has exact bounds.
            return covered, label == "time=virtual", rng.random()

        while len(left) > 1:
            possible = (
                label
                for label, indexes in self._with.items()
                if label not in chosen and not left.isdisjoint(indexes)
            )
            chosen.append(max(possible, key=merit))
            left &= self._with[chosen[-1]]
        return self._cases[left.pop()]


def sample(rows: Sequence[Row], seed: int) -> list[Case]:
    """Return cases that cover each pair of labels that any valid case has."""
    rng = random.Random(seed)
    choices = [_Choices(row) for row in rows]
    missing = {pair for each in choices for pair in each.pairs}
    order = sorted(missing)
    rng.shuffle(order)
    # A row's own pairs come first: their cases cover most of the others.
    order.sort(key=lambda pair: not any(label.startswith("row=") for label in pair))
    cases = []
    for pair in order:
        if pair in missing:
            able = [each for each in choices if pair in each.pairs]
            cases.append(rng.choice(able).complete(pair, missing, rng))
            missing -= pairs_of(cases[-1].labels)
    return cases
