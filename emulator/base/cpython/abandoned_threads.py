"""Lets the interpreter exit although some of its threads will never finish.

At its exit, Python joins the threads of all thread pools, and all others that are not daemons.  A
running thread cannot become a daemon, so it is marked as finished just before that.

Python also repeats its shutdown while any thread exists that did not start as a daemon.  Threads
therefore start as daemons for the interpreter only, and this module joins those that are not
abandoned.
"""

from __future__ import annotations

import contextlib
import functools
import threading
import weakref
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

_ABANDONED: Final[weakref.WeakSet[threading.Thread]] = weakref.WeakSet()


class _DaemonAtStart:
    """A value of ``Thread.daemon`` that is true once, when the interpreter creates the thread.

    Resetting the flag after ``start`` would be too late: the running thread could have read it, or
    passed it on to its own threads.
    """

    def __init__(self, thread: threading.Thread) -> None:
        self._thread = thread

    def __bool__(self) -> bool:
        self._thread.daemon = False
        return True


def make_abandonable(thread: Any) -> None:
    """Prepare a thread for ``abandon_at_exit``; call this immediately before it starts."""
    if not isinstance(thread.daemon, _DaemonAtStart) and not thread.daemon:
        # The interpreter is exiting, the thread has started, or its class has a read-only flag.
        with contextlib.suppress(RuntimeError, AttributeError):
            _register()
            thread.daemon = _DaemonAtStart(thread)


def abandon_at_exit(threads: Iterable[threading.Thread]) -> None:
    """Keep the interpreter from waiting for these threads when it exits."""
    _ABANDONED.update(threads)
    _register()


def call_before_joining(callback: Callable[[], None]) -> None:
    """Call a function at exit, before Python waits for threads; ``atexit`` runs only after that."""
    with contextlib.suppress(RuntimeError):  # the interpreter is already exiting
        _register()  # the callback may abandon threads
        threading._register_atexit(callback)  # type: ignore[attr-defined]


@functools.cache
def _register() -> None:
    # The callbacks run in reverse order, so the one that joins the pools must be registered first.
    import concurrent.futures.thread  # noqa: F401

    threading._register_atexit(_mark_all_finished)  # type: ignore[attr-defined]


def _mark_all_finished() -> None:
    for thread in list(_ABANDONED):
        if thread.is_alive():
            thread._os_thread_handle._set_done()  # type: ignore[attr-defined]
    # This step keeps joining a thread until it has really ended.
    threading._thread_shutdown = _join_other_threads  # type: ignore[attr-defined]


def _join_other_threads() -> None:
    while others := [each for each in threading.enumerate() if _delays_exit(each)]:
        others[0].join()


def _delays_exit(thread: threading.Thread) -> bool:
    return thread.is_alive() and not thread.daemon and thread is not threading.current_thread()
