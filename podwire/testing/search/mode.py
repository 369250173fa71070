"""What differs between a search in virtual time and one in real time; they share one loop."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable

    from podwire.testing.search.result import Result
    from podwire.testing.search.runs import Outcome, Run
    from podwire.testing.search.workers import Died

    # Keeps a failed run, whose faults are a fixed schedule, in place of the previous one.
    Save = Callable[[Run, Outcome], None]


class Pool(Protocol):
    """Executes the runs of a search; ``Workers`` documents the members."""

    limit_s: float

    def results(
        self,
        jobs: Iterable[Run],
        needs: Callable[[int], int] = ...,
        replacement: Callable[[Run, Outcome | Died], Run | None] = ...,
    ) -> Generator[tuple[Run, Outcome | Died]]:
        """Yield each run with its outcome, in order; later runs may already have begun."""

    def restore_output(self) -> list[str]:
        """Restore the files that runs seemed only to write, and return their paths."""


class Mode(NamedTuple):
    """The time limits of a search, and how it treats a failure."""

    # The limit of the run without faults, and that of the others for the length of that run.
    first_limit_s: int
    later_limit_s: Callable[[float], int]
    # Confirms and shrinks a failure.  It receives the run without faults and the failed run, and
    # saves each simpler one.
    conclude: Callable[[Pool, Run, Result, Save], Result]
    # Whether runs report the lines that they reach, from which the guide learns.
    is_guided: bool = True
    # Examines a failure of the run without faults.
    conclude_first: Callable[[Result], Result] = lambda found: found
    # Returns what to add to the summary of a search that passes, or "".
    remark: Callable[[], str] = lambda: ""
