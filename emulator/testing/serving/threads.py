"""Lets the threads that served code starts belong to its pod.

``asyncio.to_thread`` and anyio pass their caller's context to the thread.  ``run_in_executor`` and
``threading.Thread`` do not.  Like a process, each instance has separate thread pools.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import importlib
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from podwire.emulator.testing.instances.instance import CURRENT, Killed, outside_pods
from podwire.emulator.testing.serving.thread_pauses import pause_if_stopped, pausing
from podwire.emulator.testing.simulation.membership import THREAD
from podwire.emulator.testing.simulation.simulation import ThreadedLoop

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.emulator.testing.instances.instance import Instance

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
            _replace(ThreadPoolExecutor, "shutdown", _shutdown)
            for loop in (asyncio.BaseEventLoop, ThreadedLoop):
                _replace(loop, "set_default_executor", _set_default_executor)
                _replace(loop, "run_in_executor", _run_in_executor)
            _separate_anyio()
        _blocks += 1
    try:
        with pausing():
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


def _separate_anyio() -> None:
    """Give each instance the state that anyio has once for each event loop."""
    try:
        variable = importlib.import_module("anyio.lowlevel").RunVar
    except ImportError:
        return
    shared = vars(variable).get("_current_vars")
    if not isinstance(shared, property):
        message = "pods share the thread limiter of this version of anyio; install anyio 4"
        warnings.warn(message, RuntimeWarning, stacklevel=1)
        return

    def current(self: object) -> Any:
        instance = CURRENT.get()
        if instance is None or asyncio._get_running_loop() not in (instance.loop, None):
            return shared.__get__(self)
        return instance.anyio_state

    variable._current_vars = property(current)
    _restore.callback(setattr, variable, "_current_vars", shared)


def _in_pod(job: Callable[[], Any]) -> Callable[[], Any]:
    """Return a function that runs ``job`` in the caller's instance, when that is not stopped."""
    context = contextvars.Context()
    context.run(CURRENT.set, CURRENT.get())

    def run() -> Any:
        pause_if_stopped()
        return job()

    return functools.partial(context.run, run)


def _start(start: Callable[..., None], thread: Any) -> None:
    job = _in_pod(thread.run)

    def run() -> None:
        with contextlib.suppress(Killed):
            job()

    thread.run = run
    start(thread)


def _own(pool: Any) -> ThreadPoolExecutor:
    """Return the calling instance's copy of a pool, which may be the loop's default executor."""
    instance = CURRENT.get()
    assert instance is not None
    if (own := instance.pools.get(pool)) is None:
        setup = getattr(pool, "_initializer", None), getattr(pool, "_initargs", ())
        own = ThreadPoolExecutor(pool._max_workers, pool._thread_name_prefix, *setup)
        own = instance.pools.setdefault(pool, own)
    return own


def _submit(
    submit: Callable[..., Any], pool: Any, job: Callable[..., Any], /, *args: Any, **options: Any
) -> Any:
    call = _in_pod(functools.partial(job, *args, **options))
    # Between jobs, a pool's threads belong to no pod, so that they can exit.
    return outside_pods().run(submit, pool if pool._shutdown else _own(pool), call)


def _shutdown(shutdown: Callable[..., None], pool: Any, /, *args: Any, **options: Any) -> None:
    shutdown(_own(pool), *args, **options)


def _set_default_executor(choose: Callable[..., None], loop: object, executor: object) -> None:
    instance = CURRENT.get()
    if instance and loop is instance.loop and isinstance(executor, ThreadPoolExecutor):
        instance.default_executor = executor
    else:
        choose(loop, executor)


def _run_in_executor(
    run: Callable[..., Any], loop: object, executor: object, func: object, *args: Any
) -> Any:
    instance = CURRENT.get()
    if instance and loop is instance.loop and executor is None:
        executor = instance.default_executor
    return run(loop, executor, func, *args)


def end_threads(instance: Instance) -> None:
    """End the threads of a killed instance; in real time, each at its next pause."""
    instance.is_unwinding = True
    for pool in list(instance.pools.values()):
        outside_pods().run(pool.shutdown, wait=False, cancel_futures=True)
    if THREAD.simulation is not None:
        THREAD.simulation.threads.end(instance)
