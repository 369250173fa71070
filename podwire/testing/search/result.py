"""The result of a search."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from podwire.testing.search.runs import Outcome, Run
    from podwire.testing.search.workers import Died

FAILS_WITHOUT_FAULTS: Final = "The test fails without any fault."
SEED_FAILS_WITHOUT_FAULTS: Final = " With this seed, the test fails without any fault."


class Result(NamedTuple):
    """The result of a search."""

    summary: str
    # If the search failed: the run to report, and the outcome of the run that first failed.
    run: Run | None = None
    outcome: Outcome | Died | None = None
    # False if the run did not fail in the same way when it was repeated.
    replays: bool = True
    # Whether what earlier runs have left behind may have caused the failure.
    suspects_leftovers: bool = False


def unconfirmed(summary: str) -> str:
    """Return a summary without the conclusions that a failure that does not replay disproves."""
    summary = summary.replace(FAILS_WITHOUT_FAULTS, "The first run, without faults, failed.")
    return summary.replace(SEED_FAILS_WITHOUT_FAULTS, "")
