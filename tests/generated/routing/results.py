"""The result of one case."""

from __future__ import annotations

import contextlib
import time
import traceback
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.generated.routing.changes import Case


# The measurements whose worst cases the summary names.
OUTAGE = "longest outage of a flow, s"
LOST_DELIVERY = "varying delays: the worst flow's avoidable loss, %"
ROUTE_CHANGES = "most route changes of a flow in a step"


class Failure(NamedTuple):
    """The first violation of a criterion."""

    criterion: str
    step: int
    text: str


@dataclass
class Result:
    """A case ends with the first step that has failures."""

    case: Case
    failures: list[Failure] = field(default_factory=list)
    # Measurements by name; the summary prints their distributions.
    samples: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    counts: Counter[str] = field(default_factory=Counter)
    log: list[str] = field(default_factory=list)
    # The index of the current step.
    step: int = 0

    @property
    def criteria(self) -> set[str]:
        """The criteria that were violated."""
        return {failure.criterion for failure in self.failures}

    @contextlib.contextmanager
    def recording(self) -> Iterator[None]:
        """Record the CPU time of a block, and an exception as a failure."""
        before_s = time.process_time()
        try:
            yield
        except Exception:
            self.fail("exception", traceback.format_exc())
        self.samples["CPU time of a case, s"].append(time.process_time() - before_s)

    def fail(self, criterion: str, text: str) -> None:
        """Record a violation, unless the criterion already has one."""
        if criterion not in self.criteria:
            self.failures.append(Failure(criterion, self.step, text))
