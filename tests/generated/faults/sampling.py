"""Chooses few cases in which every valid pair of values occurs."""

from __future__ import annotations

import functools
import itertools
import random
from collections import defaultdict
from typing import TYPE_CHECKING

from tests.generated.faults.rows import CLUSTER_DIMENSIONS, Case, Setup

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from tests.generated.faults.rows import Row

    Values = Mapping[str, str]

# Two labels of a case, in alphabetical order.
Pair = tuple[str, str]


@functools.cache
def _space(
    dimensions: tuple[tuple[str, tuple[str, ...]], ...], allows: Callable[[Values], bool]
) -> tuple[list[Values], dict[str, set[int]]]:
    """Return the valid combinations, and their positions by label.  Many rows have the same."""
    names, ranges = zip(*dimensions, strict=True)
    valid, positions = [], defaultdict(set)
    for combination in itertools.product(*ranges):
        values = dict(zip(names, combination, strict=True))
        if allows(values) and Setup(*combination[: len(Setup._fields)]).is_valid:
            for label in values.items():
                positions[label].add(len(valid))
            valid.append(values)
    return valid, {"=".join(label): each for label, each in positions.items()}


def _space_of(row: Row) -> tuple[list[Values], dict[str, set[int]]]:
    return _space((*{**CLUSTER_DIMENSIONS, **row.dimensions}.items(),), row.allows)


def all_cases(row: Row) -> list[Case]:
    """Return every valid case of a row."""
    return [Case(row, values) for values in _space_of(row)[0]]


def pairs_of(labels: Iterable[str]) -> set[Pair]:
    """Return the pairs that a case with these labels covers."""
    return {*itertools.combinations(sorted(labels), 2)}


class _Choices:
    """The valid cases of one row, by their labels."""

    def __init__(self, row: Row) -> None:
        self._row = row
        self._valid, positions = _space_of(row)
        self._with = {f"row={row.name}": {*range(len(self._valid))}, **positions}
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
            left = left & self._with[chosen[-1]]
        return Case(self._row, self._valid[left.pop()])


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
