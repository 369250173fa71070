"""Stops a cluster after ``--ttl``, or when the process that started it exits."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.clock import real_clock, uptime_s
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.kube.apimachinery.times import human_duration, rfc3339

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.watched_process import WatchedProcess

# How often the end is checked.  A second late does not matter to people, and costs nothing compared
# with what an idle cluster does anyway.
CHECK_INTERVAL_S: Final = 1.0
MIN_TTL_S: Final = 1.0
# More is most likely a typing error, and could be beyond the last date that Python has.
MAX_TTL_S: Final = 366 * 24 * 3600.0


def parse_ttl(text: str) -> float:
    """The seconds of ``--ttl``, a duration as in Kubernetes; raises UsageError if it is invalid."""
    seconds = parse_duration_s(text)
    if seconds is None:
        raise UsageError(f"--ttl: {text!r} is not a duration such as 90s, 10m or 1h30m")
    if not MIN_TTL_S <= seconds <= MAX_TTL_S:
        raise UsageError(
            f"--ttl: must be between {MIN_TTL_S:.0f}s and {MAX_TTL_S / 3600:.0f}h, got {text}"
        )
    return seconds


class Lifetime:
    """When one cluster stops by itself, if it does."""

    def __init__(
        self,
        ttl_s: float | None = None,
        parent: WatchedProcess | None = None,
        clock: Callable[[], float] = uptime_s,
    ) -> None:
        """``ttl_s`` counts from ``begin``; ``clock`` must also count while the machine sleeps."""
        self._ttl_s = ttl_s
        self._parent = parent
        self._clock = clock
        self._ends_at: float | None = None

    def begin(self) -> None:
        """Start counting: the cluster is up."""
        if self._ttl_s is not None:
            self._ends_at = self._clock() + self._ttl_s

    def end_reason(self) -> str | None:
        """Why the cluster must stop now, or None."""
        if self._ends_at is not None and self._clock() >= self._ends_at:
            assert self._ttl_s is not None
            return f"its TTL of {human_duration(self._ttl_s)} has expired"
        if self._parent is not None and self._parent.has_ended():
            return f"its parent process {self._parent.pid} has exited"
        return None

    def descriptors(self) -> tuple[int, ...]:
        """File descriptors that forked processes must close."""
        return () if self._parent is None else self._parent.descriptors()

    def next_check_s(self) -> float:
        """The seconds until ``end_reason`` should be called again."""
        if self._ends_at is None:
            return CHECK_INTERVAL_S
        return min(CHECK_INTERVAL_S, max(0.0, self._ends_at - self._clock()))

    def description(self) -> str:
        """One sentence on when the cluster stops by itself, "" if it does not."""
        ends = [] if self._ttl_s is None else [f"in {human_duration(self._ttl_s)}"]
        if self._parent is not None:
            ends.append(f"when process {self._parent.pid} exits")
        return f"It stops automatically {' or '.join(ends)}." if ends else ""

    def status(self) -> dict[str, Any]:
        """The fields of ``podwire status``: when the cluster stops, or with which process."""
        left_s = None if self._ends_at is None else self._ends_at - self._clock()
        return {
            "ends_at": None if left_s is None else rfc3339(real_clock().time() + left_s),
            "ends_with_pid": None if self._parent is None else self._parent.pid,
        }
