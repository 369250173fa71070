"""What a cluster remembers during a test, for the report of a failure."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections import Counter, deque
from typing import TYPE_CHECKING, Final

from podwire.cluster.faults.count_display import describe_count
from podwire.testing.instances.verdict import DESTRUCTION_AFTERMATH_S, Period
from podwire.testing.messages.timescale import Block, Timescale

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator

    from podwire.cluster.faults.counts import FaultCount
    from podwire.testing.messages.history import History
    from podwire.testing.report.observation import Observation

# Older entries are discarded.
MAX_ENTRIES: Final = 1000
# Of each component, with --podwire-logs.
MAX_LOG_LINES: Final = 200
# A fault that happens once is recorded when it is complete, up to this long after its first effect.
ACTION_S: Final = 1.0


def cluster_time() -> float:
    """Return the Unix time as the cluster of the running event loop sees it."""
    world = getattr(asyncio.get_running_loop(), "world", None)
    return time.time() if world is None else float(world.clock.time())


class Journal:
    """The faults that were injected and healed, and the cluster's state at the last exception."""

    def __init__(self, periods: deque[Period] | None = None) -> None:
        """``periods`` receives the times at which faults can excuse the exits of programs."""
        self.periods = deque[Period](maxlen=MAX_ENTRIES) if periods is None else periods
        # The Unix time and the API server's revision at the start of the test.
        self.started_at = 0.0
        self.revision = 0
        # The timeline's lines with their Unix times, and their count including discarded ones.
        self.entries: deque[tuple[float, str]] = deque(maxlen=MAX_ENTRIES)
        self.added = 0
        # The times of the faults that killed containers.
        self.kills: deque[float] = deque(maxlen=MAX_ENTRIES)
        # The Unix times at which each fault began and ended; an active fault ends at infinity.
        self.spans: deque[list[float]] = deque(maxlen=MAX_ENTRIES)
        # The same spans, each with the description of its fault.
        self.described_spans: deque[tuple[str, list[float]]] = deque(maxlen=MAX_ENTRIES)
        # The blocks from whose starts the report counts its times.
        self._blocks: deque[Block] = deque(maxlen=MAX_ENTRIES)
        self._block_counts: Counter[str] = Counter()
        self._is_in_chaos = False
        # Only in virtual time, whose components have no log files: the last lines of each.
        self.logs: dict[str, deque[tuple[float, str]]] = {}
        # Only in a run in virtual time that gets a report if it fails.
        self.messages: History | None = None
        # Set during a test; it reads the cluster's state, and receives the occasion.
        self.observe: Callable[[str], Awaitable[Observation]] | None = None
        # One observation, and another if the API server was down during the first.
        self.at_error: list[Observation] = []
        self._error: BaseException | None = None

    def begin_period(self, at: float) -> None:
        """Forget what only the report of an earlier test needed; histories keep their spans."""
        self.started_at = at
        self.entries.clear()
        self.added = 0
        self._blocks.clear()
        self._block_counts.clear()
        self.at_error, self._error = [], None

    def active_faults(self) -> list[tuple[str, list[float]]]:
        """Return the description and the span of each fault whose block has not exited."""
        return [(text, span) for text, span in [*self.described_spans] if span[1] == math.inf]

    def add(self, text: str, at: float | None = None) -> None:
        """Record a fault that happens once, by default at the current time."""
        at = at or cluster_time()
        loop_time = asyncio.get_running_loop().time() - (cluster_time() - at)
        self.periods.append(Period(loop_time - ACTION_S, loop_time, DESTRUCTION_AFTERMATH_S))
        self._add_line(text, at, begins_fault=True)
        self.spans.append([at, at])
        self.described_spans.append((text.removeprefix("fault: "), self.spans[-1]))

    def _add_line(
        self, text: str, at: float, *, begins_fault: bool = False, note: str = ""
    ) -> None:
        # The list of messages omits the note, because it takes a mark's words for names of pods.
        self.entries.append((at, text + note))
        if self.messages is not None:
            self.messages.add_mark(at, text, begins_fault=begins_fault)
        self.added += 1

    @contextlib.contextmanager
    def fault(
        self,
        text: str,
        began_at: float,
        *,
        kills: bool = False,
        count: Callable[[], FaultCount] | None = None,
    ) -> Generator[None]:
        """Record a fault that is active during the block; ``count`` is called at its end."""
        self.add(f"fault: {text}", began_at)
        span = self.spans[-1]
        span[1] = math.inf
        period = self.periods[-1] = Period(self.periods[-1].ended_at)
        if kills:
            self.kills.append(self.entries[-1][0])
        try:
            yield
        finally:
            span[1] = cluster_time()
            period.heal(period.began_at + span[1] - span[0], is_destructive=kills)
            matched = f"; it {describe_count(count(), is_active=False)}" if count else ""
            self._add_line(f"healed: {text}", span[1], note=matched)

    @contextlib.contextmanager
    def block(self, method: str) -> Generator[None]:
        """Record a block of ``chaos`` or ``schedule``, whose faults count their times from now."""
        if self._is_in_chaos:
            # The report prints the schedule of the outer block, so that stays the origin.
            yield
            return
        self._block_counts[method] += 1
        self._blocks.append(Block(cluster_time(), method, self._block_counts[method]))
        self._is_in_chaos = method == "chaos"
        try:
            yield
        finally:
            self._is_in_chaos = False

    def timescale(self, start: float) -> Timescale:
        """Return the notation of times for a test that began at ``start``."""
        return Timescale(start, tuple(self._blocks))

    async def before_cleanup(self, error: BaseException, block: str) -> None:
        """Read the cluster's state before the innermost block that an exception ends cleans up."""
        if self.observe is None or not is_failure(error):
            return
        earlier = self.at_error if _contains(error, self._error) else []
        if earlier and not earlier[-1].evidence.api_error:
            return
        self._error = error
        seen = await self.observe(f"when {type(error).__name__} ended {block}()")
        self.at_error = [*earlier[:1], seen]


def is_failure(error: object) -> bool:
    """Return whether an exception fails a test, as opposed to skipping or interrupting it."""
    return isinstance(error, Exception) or type(error).__name__ == "Failed"  # pytest's


def _contains(error: BaseException, earlier: BaseException | None) -> bool:
    if isinstance(error, BaseExceptionGroup) and error is not earlier:
        return any(_contains(each, earlier) for each in error.exceptions)
    return error is earlier
