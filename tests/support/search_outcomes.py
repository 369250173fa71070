"""Outcomes for tests that replace the runs of a search."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.testing.search.failure import Failure
from podwire.testing.search.runs import Outcome

if TYPE_CHECKING:
    from podwire.testing.search.core.steps import Step


def outcome_of(failure: str = "", steps: tuple[Step, ...] = ()) -> Outcome:
    """Return the outcome of a run with these faults; without a ``failure``, it has passed."""
    return Outcome(
        failure,
        is_skipped=False,
        traceback="",
        injected=steps,
        lengths_s=(1,),
        virtual_s=1,
        hosts=(),
        warnings=(),
        reached={},
        labels={},
        setup_files=frozenset(),
        shares_setup=False,
        needs_teardown=False,
        error=Failure(failure) if failure else None,
    )
