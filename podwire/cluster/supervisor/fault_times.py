"""Remembers when each active fault was injected, and when the last one ended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.faults import STOP, ProcessFault

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Fault


class FaultTimes:
    """``active`` returns the current faults, and ``now`` the Unix time."""

    def __init__(self, active: Callable[[], Iterable[Fault]], now: Callable[[], float]) -> None:
        self._active = active
        self._now = now
        # By the fault's description.
        self._injected_at: dict[str, float] = {}
        self._was_faulty = False
        self._faulty_until: float | None = None

    def update(self) -> None:
        """Note the new faults, and forget the healed ones."""
        known, now, active = self._injected_at, self._now(), list(self._active())
        self._injected_at = {text: known.get(text, now) for text in map(str, active)}
        # A stopped daemon is the work of a command, which a loop can repeat.
        is_faulty = any(not isinstance(each, ProcessFault) or each.kind != STOP for each in active)
        if is_faulty or self._was_faulty:
            self._faulty_until = now
        self._was_faulty = is_faulty

    def add_to(self, status: ClusterStatus) -> ClusterStatus:
        """Add the times to a status document, if there are any, and return it."""
        if self._injected_at:
            status["fault_times"] = dict(self._injected_at)
        if self._faulty_until is not None and status["supervisor"] is not None:
            status["supervisor"]["last_fault_s"] = round(self._now() - self._faulty_until, 1)
        return status
