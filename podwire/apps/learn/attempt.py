"""A learner's progress through a lesson on a running cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from podwire.apps.learn import text
from podwire.apps.learn.exercise import unmet

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.apps.learn.exercise import Exercise


@dataclass(frozen=True)
class Review:
    """The outcome of checking a repair, or one step of a walk-through."""

    has_passed: bool
    # One line for each goal; empty for a step without checks.
    report: str = ""
    # The given objects that are gone, if a check failed.
    lost: str = ""


class Attempt:
    """Prepares a lesson and checks it; in a walk-through, a check that passes completes a step."""

    def __init__(
        self, exercise: Exercise, given: dict[str, str] | None = None, step: int = 0
    ) -> None:
        self._exercise = exercise
        self._steps = exercise.lesson.steps
        # The objects at the start of the lesson or of the current step; see ``Exercise.inventory``.
        self.given = given or {}
        # The number of completed steps.
        self.step = step

    async def prepare(self, report: Callable[[str], None] = lambda _: None) -> None:
        """Bring the cluster into the state in which the learner finds it; raises PodwireError."""
        if self._steps:
            report("Deploying the workloads")
            await self._exercise.perform(self._exercise.lesson.setup)
        else:
            await self._exercise.prepare(report)
        self.given = await self._exercise.inventory()

    async def review(self) -> Review:
        """Check the repair, or the current step."""
        if not self._steps:
            return await self._review(self._exercise)
        if self.step == len(self._steps):
            return Review(has_passed=True)
        review = Review(has_passed=True)
        if checks := self._steps[self.step].checks:
            review = await self._review(self._exercise.with_checks(checks))
        if review.has_passed:
            self.given = await self._exercise.inventory()
            self.step += 1
        return review

    async def check(self) -> dict[str, Any]:
        """Run ``review``, and return the fields of the page's ``checked`` message."""
        return self._message(await self.review())

    async def verdict(self) -> dict[str, Any]:
        """Like ``check``, but continue with the remaining steps as far as they pass."""
        review = await self.review()
        while review.has_passed and self.step < len(self._steps):
            review = await self.review()
        return self._message(review)

    async def _review(self, exercise: Exercise) -> Review:
        results, lost = await exercise.review(self.given)
        return Review(not unmet(results), text.outcome(results, exercise.lesson), lost)

    def _message(self, review: Review) -> dict[str, Any]:
        report = review.report
        if review.lost:
            report += f"\nDeleted or replaced: {review.lost}. To start over, restart the lesson."
        if not self._steps:
            return {"solved": review.has_passed, "text": report}
        return {"solved": self.step == len(self._steps), "text": report, "step": self.step}
