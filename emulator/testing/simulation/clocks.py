"""Makes ``time`` and ``datetime`` read the virtual clock in the threads of a simulation."""

from __future__ import annotations

import datetime
import functools
import gc
import sys
import time
import uuid
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.base.cpython.redirects import Redirects
    from podwire.emulator.testing.simulation.simulation import Simulation

# Packages that measure the test itself, or wait for real processes and sockets.
_REAL_TIME: Final = frozenset(
    ("_pytest", "pytest_timeout", "xdist", "execnet", "hypothesis", "coverage")
) | {"asyncio", "multiprocessing", "selectors", "socket", "subprocess"}
# Their timeouts are virtual from the moment that the simulation has a thread.
_LOCKING: Final = ("queue", "threading")
# Saved, because libraries such as freezegun put a substitute into the module.
_DATETIME: Final = datetime.datetime
_MONOTONIC: Final = (time.CLOCK_MONOTONIC, time.CLOCK_MONOTONIC_RAW, time.CLOCK_BOOTTIME)


def _simulation() -> Simulation | None:
    """Return the simulation whose clock applies to the caller of the calling function."""
    simulation = THREAD.simulation
    if simulation is None:
        return None
    package = str(sys._getframe(2).f_globals.get("__name__")).partition(".")[0]
    if package in _REAL_TIME or (package in _LOCKING and not simulation.threads.is_used):
        return None
    return simulation


def _nanoseconds(clock: Clock, is_wall: bool) -> int:
    epoch_s = round(clock.time() - clock.monotonic()) if is_wall else 0
    return epoch_s * 10**9 + round(clock.monotonic() * 1e9)


def _read(clock: Clock, is_wall: bool, in_ns: bool) -> float:
    if in_ns:
        return _nanoseconds(clock, is_wall)
    return clock.time() if is_wall else clock.monotonic()


def _reader(is_wall: bool, in_ns: bool, real: Any) -> Callable[..., Any]:
    def read() -> Any:
        found = _simulation()
        return real() if found is None else _read(found.world.clock, is_wall, in_ns)

    return read


def _clock_gettime(in_ns: bool, real: Any) -> Callable[..., Any]:
    def read(which: int, /) -> Any:
        found, is_wall = _simulation(), which == time.CLOCK_REALTIME
        if found is None or not (is_wall or which in _MONOTONIC):
            return real(which)
        return _read(found.world.clock, is_wall, in_ns)

    return read


def _from_seconds(real: Any) -> Callable[..., Any]:
    def convert(seconds: float | None = None, /) -> Any:
        found = _simulation() if seconds is None else None
        return real(seconds if found is None else found.world.clock.time())

    return convert


def _from_tuple(position: int, real: Any) -> Callable[..., Any]:
    def convert(*args: Any) -> Any:
        found = _simulation() if len(args) == position else None
        if found is None:
            return real(*args)
        return real(*args, time.localtime(found.world.clock.time()))

    return convert


def _sleep(real: Any) -> Callable[..., Any]:
    def sleep(seconds: float, /) -> None:
        found = _simulation()
        if found is None or not seconds >= 0:
            real(seconds)
        else:
            found.threads.sleep(seconds)

    return sleep


def _now(real: Any) -> Any:
    def now(cls: type[datetime.datetime], tz: datetime.tzinfo | None = None) -> Any:
        found = _simulation()
        return real(cls, tz) if found is None else cls.fromtimestamp(found.world.clock.time(), tz)

    return classmethod(now)


def _utcnow(real: Any) -> Any:
    def utcnow(cls: type[datetime.datetime]) -> Any:
        found = _simulation()
        if found is None:
            return real(cls)
        return cls.fromtimestamp(found.world.clock.time(), datetime.UTC).replace(tzinfo=None)

    return classmethod(utcnow)


def install(redirects: Redirects) -> None:
    """Redirect the clocks.  ``date.today`` calls ``time.time``."""
    for suffix, in_ns in (("", False), ("_ns", True)):
        for name in ("time", "monotonic", "perf_counter"):
            reader = functools.partial(_reader, name == "time", in_ns)
            redirects.function(time, name + suffix, reader)
        redirects.function(time, f"clock_gettime{suffix}", functools.partial(_clock_gettime, in_ns))
    for name in ("gmtime", "localtime", "ctime"):
        redirects.function(time, name, _from_seconds)
    for position, name in enumerate(("asctime", "strftime")):
        redirects.function(time, name, functools.partial(_from_tuple, position))
    redirects.function(time, "sleep", _sleep)
    # Without the system's generator, ``uuid1`` reads ``time``, and never goes back in it.
    for name in ("_generate_time_safe", "_last_timestamp"):
        redirects.variable(uuid, name, None)
    cls = _DATETIME
    redirects.method(cls, "now", _now)
    redirects.method(cls, "utcnow", _utcnow)
    # Methods that were bound earlier, as in ``field(default_factory=datetime.now)``.
    for each in gc.get_referrers(cls):
        if type(each) is BuiltinFunctionType and each.__name__ in ("now", "utcnow"):
            redirects.builtin(each, functools.partial(_constant, getattr(cls, each.__name__)))


def _constant(replacement: Any, _real: object) -> Any:
    return replacement
