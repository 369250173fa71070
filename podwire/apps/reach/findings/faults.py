"""Collects the findings and remarks of one state."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.core.ranges import Ranges
from podwire.apps.reach.core.report import Connection

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.apps.reach.core.report import ReachFinding
    from podwire.apps.reach.survey import Survey

# The blocked connections that get a cause; each takes a few milliseconds.
MAX_EXPLAINED: Final = 500


class Faults:
    """The certain faults, and sentences about what only deserves a look."""

    def __init__(self, *, is_strict: bool = False) -> None:
        self.remarks: set[str] = set()
        self._is_strict = is_strict
        # The summary identifies a finding, also in a comparison.
        self._by_summary: dict[str, ReachFinding] = {}
        self._guesses: dict[str, ReachFinding] = {}
        self._explained = 0

    def add(self, finding: ReachFinding, doubt: str = "", guess: str = "") -> None:
        """Record a finding, unless there is one with its summary.

        ``doubt`` and ``guess`` are reasons why it may be no fault.  A doubt always makes it a
        remark.  A guess is the weaker reason, which a strict run does not accept.
        """
        if not doubt and (self._is_strict or not guess):
            self._by_summary.setdefault(finding.summary, finding)
            return
        reason = f"This may be no fault, because {doubt or guess}"
        self.remarks.add(f"{finding.summary}. {reason}. Cause: {finding.cause}")
        if not doubt:
            self._guesses.setdefault(finding.summary, finding)

    async def cause(self, survey: Survey, source: str, target: str, number: int) -> str:
        """Explain a blocked connection, up to MAX_EXPLAINED times."""
        self._explained += 1
        if self._explained > MAX_EXPLAINED:
            return "not explained, because so many are blocked; ask with --from and --to"
        return await survey.cause(Connection(source, target, "blocked", Ranges.single(number)))

    def findings(self, of_base: Iterable[ReachFinding]) -> tuple[ReachFinding, ...]:
        """Return the findings in order; those that the base has are not new."""
        return _compared(self._by_summary.values(), of_base)

    def guesses(self, of_base: Iterable[ReachFinding]) -> tuple[ReachFinding, ...]:
        """Return the further findings that a strict run would have."""
        further = self._guesses.keys() - self._by_summary.keys()
        return _compared((self._guesses[summary] for summary in further), of_base)


def _compared(
    findings: Iterable[ReachFinding], of_base: Iterable[ReachFinding]
) -> tuple[ReachFinding, ...]:
    known = {each.summary for each in of_base}
    return tuple(replace(each, is_new=each.summary not in known) for each in sorted(findings))
