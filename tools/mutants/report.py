"""Formats the survivors, and the share of mutants that the tests caught."""

from __future__ import annotations

import textwrap
from collections import Counter
from typing import TYPE_CHECKING

from tools.mutants.session import Outcome

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from tools.mutants.mutations import Mutant

EXCERPT_WIDTH = 110


def survivor_lines(mutants: list[Mutant], outcomes: Mapping[Mutant, Outcome]) -> Iterator[str]:
    """Yield each survivor's change, and once each statement that no test executes."""
    statements = set()
    for mutant in mutants:
        if outcomes[mutant] is Outcome.SURVIVED:
            yield f"{mutant.path}:{mutant.line}: survived in {mutant.function}"
            yield f"    - {textwrap.shorten(mutant.before, EXCERPT_WIDTH)}"
            yield f"    + {textwrap.shorten(mutant.after, EXCERPT_WIDTH)}"
        elif outcomes[mutant] is Outcome.NOT_EXECUTED:
            statement = (mutant.path, mutant.statement_lines.start)
            if statement not in statements:
                statements.add(statement)
                yield f"{mutant.path}:{mutant.line}: not executed in {mutant.function}"


def summary_line(name: str, mutants: list[Mutant], outcomes: Mapping[Mutant, Outcome]) -> str:
    """Return the figures of one package."""
    if not mutants:
        return f"{name}: no mutants"
    counts = Counter(outcomes[mutant] for mutant in mutants)
    caught = counts[Outcome.CAUGHT]
    return (
        f"{name}: {caught} of {len(mutants)} caught ({caught / len(mutants):.0%}), "
        f"{counts[Outcome.SURVIVED]} survived, {counts[Outcome.NOT_EXECUTED]} not executed"
    )
