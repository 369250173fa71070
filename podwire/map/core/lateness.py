"""Decides whether a machine that is late with a response is *silent*, or the map is *waiting*.

Lateness alone proves little.  A machine loads code for its first response, and a busy host delays
all machines together.  So a machine is silent only if it stands out, or is known to be stopped.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import abridged
from podwire.map.core.pace import MAX_LATE_MACHINES

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from podwire.diagnosis.core.model.finding import Finding

# A machine's first response may take this much longer than its later ones.
FIRST_RESPONSE_EXTRA_S: Final = 8.0
# After many machines were late together, the last of them get this long to catch up.
CATCH_UP_S: Final = 5.0
# The machines that a sentence names; it counts the others.
MAX_NAMED: Final = 5


class Delay(NamedTuple):
    """How long a machine's response has been outstanding, and how long one may take."""

    waited_s: float
    limit_s: float
    has_responded: bool
    # Whether its process is known to be stopped, as by Ctrl-Z.
    is_stopped: bool = False


class Verdict(NamedTuple):
    """The machines that have exceeded their limits."""

    silent: frozenset[str] = frozenset()
    waiting: frozenset[str] = frozenset()
    # Whether so many are late that the cause is probably their host.
    is_widespread: bool = False


class Lateness:
    """Judges the delays of one cluster's machines over time."""

    def __init__(self) -> None:
        self._silent: frozenset[str] = frozenset()
        self._widespread_at = -math.inf

    def judge(self, delays: Mapping[str, Delay], machines: int, now: float) -> Verdict:
        """Judge the outstanding responses; ``machines`` also counts those that have none."""
        overdue = {name for name, delay in delays.items() if delay.waited_s > delay.limit_s}
        # A busy host does not acquit a machine that was silent before.
        silent = overdue & self._silent
        silent |= {name for name, delay in delays.items() if delay.is_stopped}
        suspects = overdue - silent

        # Machines that are delayed together still reach their limits at different times.
        late = {name for name, delay in delays.items() if delay.waited_s > delay.limit_s / 2}
        is_widespread = bool(suspects) and _are_many(len(late - silent), machines - len(silent))
        if is_widespread:
            self._widespread_at = now
        elif now - self._widespread_at > CATCH_UP_S:
            silent |= {name for name in suspects if _has_had_enough_time(delays[name])}
        self._silent = frozenset(silent)
        return Verdict(self._silent, frozenset(overdue - silent), is_widespread)


def _are_many(late: int, machines: int) -> bool:
    return late > MAX_LATE_MACHINES or late > max(1, machines / 2)


def _has_had_enough_time(delay: Delay) -> bool:
    return delay.has_responded or delay.waited_s > delay.limit_s + FIRST_RESPONSE_EXTRA_S


def waiting_text(names: Collection[str]) -> str:
    """Return the sentence that names the machines for which the map is waiting."""
    return f"Waiting for a response from {abridged(sorted(names), MAX_NAMED)}"


def widespread_finding(names: Collection[str]) -> Finding:
    """Return the one finding for many late machines; its cause does not change with their names."""
    finding = about_machine(
        FindingKind.MACHINE_SLOW,
        Depth.MACHINE,
        name="",
        problem="Many machines are late with their responses, probably because the host is busy",
        so="the map cannot check them",
        remedy=Remedy(
            "Wait, or reduce the host's load. If it lasts, check them", suggest("status")
        ),
    )
    return replace(finding, effects=(waiting_text(names),))
