"""Lets time-machine and freezegun set the date of the user's code in virtual time.

Neither is imported, and none of their code is replaced, but this relies on their private stacks of
dates.  The cluster's components keep the simulation's own date.

If freezegun starts inside the test, it also controls ``time.monotonic`` and ``time.perf_counter``,
as it does without Podwire.  asyncio's timers always follow virtual time.
"""

from __future__ import annotations

import contextlib
import datetime
import sys
import time
import weakref
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.emulator.base.clock import Clock

FREEZEGUN: Final = "freezegun.api"
_PACKAGE: Final = __name__.rpartition(".")[0]


class _LateImportGuard:
    """An import hook that rejects time-machine, which would mistake our clocks for Python's."""

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> None:
        if fullname == "_time_machine":
            raise ImportError(
                "time-machine cannot be imported for the first time in virtual time; import it, or "
                "the library that uses it, at the top of your file"
            )


@contextlib.contextmanager
def time_machine_pinned() -> Generator[None]:
    """Keep time-machine from rewriting the clocks' C definitions while they are redirected.

    It does that when its first travel starts and its last one stops.  So a travel to the present
    stays below those of the user, who can then start and stop them at any time.
    """
    with contextlib.ExitStack() as stack:
        if (library := sys.modules.get("time_machine")) is None:
            sys.meta_path.insert(0, guard := _LateImportGuard())
            stack.callback(sys.meta_path.remove, guard)
        elif without_freezegun(time.time) is time.time:  # nothing can travel under freezegun
            stack.enter_context(_travel_to_present(library))
        yield


class _Present:
    """An entry for time-machine's stack of travels, which leaves the time as it is."""

    def __init__(self, library: Any) -> None:
        self._library = library

    def time_ns(self) -> int:
        """Our hooks ask for the real time, but ``date.today()`` arrives without passing them."""
        caller = sys._getframe().f_back
        while caller is not None and caller.f_globals is vars(self._library):
            caller = caller.f_back
        if caller is None or str(caller.f_globals.get("__name__")).startswith(_PACKAGE):
            return int(self._library.escape_hatch.time.time_ns())
        return time.time_ns()

    def time(self) -> float:
        """Older versions call this, and only for functions that have passed our hooks."""
        return float(self._library.escape_hatch.time.time())


@contextlib.contextmanager
def _travel_to_present(library: Any) -> Generator[None]:
    travellers = _all_travellers()
    with library.travel(time.time()):
        travellers.insert(0, present := _Present(library))
        started = travellers.pop()
        try:
            yield
        finally:
            travellers.append(started)  # time-machine stops the innermost travel
            travellers.remove(present)


def without_freezegun(value: Any) -> Any:
    """Return the original of a function or class that freezegun may have replaced."""
    if getattr(value, "__module__", None) != FREEZEGUN:
        return value
    name = value.__name__.lower().removeprefix("fake").lstrip("_")
    return getattr(sys.modules[FREEZEGUN], f"real_{name}", value)


def _all_travellers() -> list[Any]:
    """Return the active travels of time-machine 3 or 2, the innermost last."""
    names = getattr(sys.modules.get("time_machine"), "__dict__", {})
    travellers: list[Any] = names.get("traveller_stack", names.get("coordinates_stack", []))
    return travellers


def _travellers() -> list[Any]:
    """Return the user's active travels."""
    return [each for each in _all_travellers() if not isinstance(each, _Present)]


def travelled_ns() -> int | None:
    """Return the Unix time that time-machine has set, without the real time since then."""
    travellers = _travellers()
    return travellers[-1]._destination_timestamp_ns if travellers else None


class TickingDates:
    """Makes the libraries' dates with ``tick=True`` advance with a virtual clock."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._elapsed_ns = 0
        # How far each travel has been moved.  One of a wider fixture outlives the simulation.
        self._shifts_ns: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()
        # freezegun measures from the real date at which it began, if that was before the test.
        freezes = getattr(sys.modules.get(FREEZEGUN), "freeze_factories", None)
        self._frozen_at: Any = getattr(freezes[-1], "start", None) if freezes else None

    def advance(self) -> None:
        """Move time-machine's travels by the virtual time since the last call."""
        before_ns, self._elapsed_ns = self._elapsed_ns, round(self._clock.monotonic() * 1e9)
        step_ns = self._elapsed_ns - before_ns
        for traveller in _travellers():
            if traveller._tick:
                _shift(traveller, step_ns)
                self._shifts_ns[traveller] = self._shifts_ns.get(traveller, 0) + step_ns

    def rewind(self) -> None:
        """Undo all moves, so that the next run starts at the same date."""
        for traveller, shift_ns in self._shifts_ns.items():
            _shift(traveller, -shift_ns)

    def freezegun_now(self) -> Any:
        """Return what freezegun must see as ``datetime.now()``; None for the virtual date."""
        if self._frozen_at is None:
            return None
        return self._frozen_at + datetime.timedelta(seconds=self._clock.monotonic())


def _shift(traveller: Any, nanoseconds: int) -> None:
    # Version 2 truncates to nanoseconds, so a rounding error must not fall short.
    margin = 0.25 if nanoseconds >= 0 else -0.25
    traveller.shift((nanoseconds + margin) / 1e9)
