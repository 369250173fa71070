"""Finds the facts that have begun or ended, and ignores those of a moment."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.pod_network.protocol import Fact


class LastingFacts:
    """A change counts when two consecutive readings agree on it.

    While a mesh forms, most of its paths have a relay for a few milliseconds.
    """

    def __init__(self) -> None:
        # Both are ordered sets.
        self._previous: dict[Fact, None] = {}
        self._reported: dict[Fact, None] = {}

    def update(self, facts: Iterable[Fact]) -> list[str]:
        """Take a reading; return the texts of the facts that have ended, then of the new ones."""
        previous, current = self._previous, dict.fromkeys(facts)
        ended = [fact for fact in self._reported if fact not in current and fact not in previous]
        begun = [fact for fact in current if fact in previous and fact not in self._reported]
        for fact in ended:
            del self._reported[fact]
        self._reported |= dict.fromkeys(begun)
        self._previous = current
        return [fact.ending for fact in ended if fact.ending] + [fact.text for fact in begun]
