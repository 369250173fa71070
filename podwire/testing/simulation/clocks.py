"""Makes ``time`` and ``datetime`` read the virtual clock in the threads of a simulation."""

from __future__ import annotations

import contextlib
import datetime
import sys
import time
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import CURRENT
from podwire.testing.patches.installer import PatchSet
from podwire.testing.simulation import clock_libraries
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.emulator.base.clock import Clock
    from podwire.testing.simulation.simulation import Simulation

# Packages that measure the test itself, or wait for real processes and sockets.
_REAL_TIME: Final = frozenset(
    ("_pytest", "pytest_timeout", "xdist", "execnet", "hypothesis", "coverage")
) | {"asyncio", "multiprocessing", "selectors", "socket", "subprocess"}
# Their timeouts are virtual from the moment that the simulation has a thread.
_LOCKING: Final = ("queue", "threading")
_MONOTONIC: Final = tuple(
    getattr(time, f"CLOCK_{name}", None)  # the host has only some of them
    for name in ("MONOTONIC", "MONOTONIC_RAW", "BOOTTIME", "UPTIME_RAW")
)


def _simulation() -> Simulation | None:
    """Return the simulation whose clock applies to the caller of the patched function."""
    simulation = THREAD.simulation
    if simulation is None:
        return None
    package = str(sys._getframe(3).f_globals.get("__name__")).partition(".")[0]
    if package == "asyncio" and THREAD.worker is not None and CURRENT.get() is not None:
        return simulation  # an event loop in a thread of served code, whose selector is virtual
    if package in _REAL_TIME or (package in _LOCKING and not simulation.threads.is_used):
        return None
    return simulation


def _nanoseconds(clock: Clock, is_wall: bool) -> int:
    epoch_s = round(clock.time() - clock.monotonic()) if is_wall else 0
    return epoch_s * 10**9 + round(clock.monotonic() * 1e9)


def _read(clock: Clock, is_wall: bool, in_ns: bool) -> float:
    if is_wall and (travelled_ns := clock_libraries.travelled_ns()) is not None:
        return travelled_ns if in_ns else travelled_ns / 10**9
    if in_ns:
        return _nanoseconds(clock, is_wall)
    return clock.time() if is_wall else clock.monotonic()


def _wall(simulation: Simulation) -> float:
    return _read(simulation.world.clock, is_wall=True, in_ns=False)


def _reader(is_wall: bool, in_ns: bool, real: Any) -> Any:
    found = _simulation()
    return real() if found is None else _read(found.world.clock, is_wall, in_ns)


def _clock_gettime(in_ns: bool, real: Any, which: int, /) -> Any:
    found, is_wall = _simulation(), which == time.CLOCK_REALTIME
    if found is None or not (is_wall or which in _MONOTONIC):
        return real(which)
    return _read(found.world.clock, is_wall, in_ns)


def _from_seconds(real: Any, seconds: float | None = None, /) -> Any:
    found = _simulation() if seconds is None else None
    return real(seconds if found is None else _wall(found))


def _from_tuple(position: int, real: Any, *args: Any) -> Any:
    found = _simulation() if len(args) == position else None
    if found is None:
        return real(*args)
    return real(*args, time.localtime(_wall(found)))


def _sleep(real: Any, seconds: float, /) -> None:
    found = _simulation()
    if found is None or not seconds >= 0:
        real(seconds)
    else:
        found.threads.sleep(seconds)


def _now(real: Any, cls: type[datetime.datetime], /, *args: Any, **options: Any) -> Any:
    if (found := _simulation()) is None:
        return real(cls, *args, **options)
    is_freezegun = sys._getframe(2).f_globals.get("__name__") == clock_libraries.FREEZEGUN
    if is_freezegun and not args and (now := found.ticking_dates.freezegun_now()) is not None:
        return now
    if real.__name__ == "utcnow":
        return cls.fromtimestamp(_wall(found), datetime.UTC).replace(tzinfo=None)
    return cls.fromtimestamp(_wall(found), *args, **options)


@contextlib.contextmanager
def installed() -> Generator[None]:
    """Keep the hooks in place during the block."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(_UUIDS.installed())
        stack.enter_context(_PATCHES.installed())
        if clock_libraries.without_freezegun(time.monotonic) is not time.monotonic:
            stack.enter_context(_FROZEN_DURATIONS.installed())
        yield


# These come first, because time-machine resets the same variables.
_UUIDS: Final = PatchSet(
    {
        # Without the system's generator, ``uuid1`` reads ``time``, and never goes back in it.
        "uuid: _generate_time_safe _last_timestamp": None,
        # Nor do ``uuid6`` and ``uuid7``.  Without a last timestamp, ``uuid7`` draws a new counter.
        "uuid: _last_timestamp_v6 _last_timestamp_v7 _last_counter_v7": None,
    }
)
_PATCHES: Final = PatchSet(
    {
        "time: time": partial(_reader, True, False),
        "time: time_ns": partial(_reader, True, True),
        "time: monotonic perf_counter": partial(_reader, False, False),
        "time: monotonic_ns perf_counter_ns": partial(_reader, False, True),
        "time: clock_gettime": partial(_clock_gettime, False),
        "time: clock_gettime_ns": partial(_clock_gettime, True),
        "time: gmtime localtime ctime": _from_seconds,
        "time: asctime": partial(_from_tuple, 0),
        "time: strftime": partial(_from_tuple, 1),
        "time: sleep": _sleep,
        # The C module, because a test may have put a substitute into ``datetime``.
        "_datetime.datetime: now utcnow": _now,
    },
    redirect_builtins=True,
    unwrap=clock_libraries.without_freezegun,
    around=clock_libraries.time_machine_pinned,
)
# If freezegun is already active, it sets only the date.  These replace its substitutes.
_FROZEN_DURATIONS: Final = PatchSet(
    {
        "time: monotonic perf_counter": partial(_reader, False, False),
        "time: monotonic_ns perf_counter_ns": partial(_reader, False, True),
    }
)
