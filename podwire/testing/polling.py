"""Waits for a condition by reading a value repeatedly: ``until`` of both kinds of cluster."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import time
from typing import TYPE_CHECKING, Final, cast

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.testing.unawaited import rejecting_unawaited

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator


# A pause is this part of the time waited so far, so that a short wait ends promptly, and a wait of
# many virtual minutes needs few reads.
PAUSE_FRACTION: Final = 0.05
MIN_PAUSE_S: Final = 0.02
MAX_PAUSE_S: Final = 1.0
# An error shows at most about one screen of a value.
MAX_SHOWN_CHARACTERS: Final = 4000

_NOTHING_READ: Final = object()


class DaemonDownError(PodwireError):
    """A daemon that is not running has no state to read; ``until`` waits for its return."""


def pause_after(waited_s: float) -> float:
    """Return the time until the next read."""
    return min(max(waited_s * PAUSE_FRACTION, MIN_PAUSE_S), MAX_PAUSE_S)


async def poll[T](
    read: Callable[[], Awaitable[T] | T], predicate: Callable[[T], object], timeout_s: float
) -> T:
    """Return the first value of ``read`` that satisfies ``predicate``; see ``Cluster.until``."""
    __tracebackhide__ = True
    _check_arguments(read, predicate, timeout_s)
    clock = asyncio.get_running_loop().time
    started_at, last = clock(), _NOTHING_READ
    try:
        async with asyncio.timeout(timeout_s) as limit:
            while True:
                try:
                    async with rejecting_unawaited() as calls:
                        last = value = await _awaited(read())
                        if isinstance(value, list | tuple):
                            calls.extend(filter(inspect.iscoroutine, value))
                        with _noting(value):
                            if await _awaited(predicate(value)):
                                return value
                except DaemonDownError as error:
                    last = error
                await asyncio.sleep(pause_after(clock() - started_at))
    except TimeoutError:
        if not limit.expired():
            raise
        raise _timeout_error(timeout_s, last) from None


def poll_blocking[T](
    read: Callable[[], T], predicate: Callable[[T], object], timeout_s: float
) -> T:
    """Like ``poll``, but in the caller's thread, where ``read`` can use a ``SyncCluster``."""
    __tracebackhide__ = True
    _check_arguments(read, predicate, timeout_s)
    started_at = time.monotonic()
    while True:
        last: object
        try:
            last = value = _not_awaitable(read())
            with _noting(value):
                if _not_awaitable(predicate(value)):
                    return value
        except DaemonDownError as error:
            last = error
        waited_s = time.monotonic() - started_at
        if waited_s >= timeout_s:
            raise _timeout_error(timeout_s, last)
        time.sleep(min(pause_after(waited_s), timeout_s - waited_s))


@contextlib.contextmanager
def _noting(value: object) -> Generator[None]:
    """Add the value to an exception of the predicate."""
    try:
        yield
    except Exception as error:
        error.add_note(f"until: the predicate was called with:{_shown(value)}")
        raise


async def _awaited[T](result: Awaitable[T] | T) -> T:
    return cast("T", await result if inspect.isawaitable(result) else result)


def _not_awaitable[T](result: T) -> T:
    """Reject an awaitable, which would count as true without ever running."""
    if inspect.isawaitable(result):
        _discard(result)
        raise UsageError("until: SyncCluster cannot await; pass plain functions, or use Cluster")
    return result


def _check_arguments(read: object, predicate: object, timeout_s: object) -> None:
    if not callable(read):
        _discard(read)
        raise UsageError(
            f"until: expected a function to call repeatedly, got a {type(read).__name__}; "
            "pass node.routes or 'lambda: node.routes(prefix)', not the result of a call"
        )
    if not callable(predicate):
        raise UsageError(
            f"until: expected a function as the predicate, got {predicate!r}; "
            "pass 'lambda value: value == …', and a time limit as timeout=SECONDS"
        )
    if not (isinstance(timeout_s, int | float) and timeout_s > 0):
        raise UsageError(f"until: timeout must be a positive number of seconds, got {timeout_s!r}")


def _discard(value: object) -> None:
    """Close a coroutine, so that Python adds no warning to the error about it."""
    if inspect.iscoroutine(value):
        value.close()


def _timeout_error(timeout_s: float, last: object) -> TimeoutError:
    problem = f"until: the condition was not met within {timeout_s:g} s"
    if last is _NOTHING_READ:
        return TimeoutError(f"{problem}; the first read has not returned")
    if isinstance(last, DaemonDownError):
        return TimeoutError(f"{problem}; the last read has failed: {last}")
    return TimeoutError(f"{problem}; last value:{_shown(last)}")


def _shown(value: object) -> str:
    """Format a value to follow a colon."""
    import pprint

    shown = pprint.pformat(value, width=100, sort_dicts=False)
    if (excess := len(shown) - MAX_SHOWN_CHARACTERS) > 0:
        # The end of a growing list is as informative as its start.
        half = MAX_SHOWN_CHARACTERS // 2
        shown = f"{shown[:half]}\n… {excess} characters omitted …\n{shown[-half:]}"
    separator = "\n" if "\n" in shown else " "
    return separator + shown
