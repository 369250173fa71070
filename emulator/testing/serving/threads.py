"""Lets the threads that served code starts belong to its pod.

``asyncio.to_thread`` and anyio pass their caller's context to the thread.  ``run_in_executor`` and
``threading.Thread`` do not.
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from podwire.emulator.testing.serving.instance import CURRENT

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

_lock = threading.Lock()
_blocks = 0
_restore = contextlib.ExitStack()


@contextlib.contextmanager
def threads_in_pods() -> Generator[None]:
    """Pass the pod on to new threads and to jobs of thread pools; blocks may overlap."""
    global _blocks
    with _lock:
        if not _blocks:
            _replace(threading.Thread, "start", _start)
            _replace(ThreadPoolExecutor, "submit", _submit)
        _blocks += 1
    try:
        yield
    finally:
        with _lock:
            _blocks -= 1
            if not _blocks:
                _restore.close()


def _replace(owner: type, name: str, wrapper: Callable[..., Any]) -> None:
    original = getattr(owner, name)

    @functools.wraps(original)
    def method(self: object, /, *args: Any, **options: Any) -> Any:
        if CURRENT.get() is None:
            return original(self, *args, **options)
        return wrapper(original, self, *args, **options)

    setattr(owner, name, method)
    _restore.callback(setattr, owner, name, original)


def _start(start: Callable[..., None], thread: Any) -> None:
    # anyio's workers are shared between pods and the test, and get a context with each job.
    if not type(thread).__module__.startswith("anyio."):
        context = contextvars.Context()
        context.run(CURRENT.set, CURRENT.get())
        thread.run = functools.partial(context.run, thread.run)
    start(thread)


def _submit(
    submit: Callable[..., Any], pool: object, job: Callable[..., Any], /, *args: Any, **options: Any
) -> Any:
    context = contextvars.Context()
    context.run(CURRENT.set, CURRENT.get())
    # The pool's threads are shared, so a thread that it starts now belongs to no pod.
    token = CURRENT.set(None)
    try:
        return submit(pool, context.run, functools.partial(job, *args, **options))
    finally:
        CURRENT.reset(token)
