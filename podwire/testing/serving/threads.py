"""Lets the threads that served code starts belong to its pod.

``asyncio.to_thread`` and anyio pass their caller's context to the thread.  ``run_in_executor`` and
``threading.Thread`` do not.  Like a process, each instance has separate thread pools.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython.abandoned_threads import make_abandonable
from podwire.testing.instances.anyio_workers import reject_shared_worker
from podwire.testing.instances.errors import has_users_assertion
from podwire.testing.instances.instance import (
    CURRENT,
    Killed,
    in_pods,
    instance_on,
    outside_pods,
)
from podwire.testing.instances.thread_exit import run_killable
from podwire.testing.patches.installer import Hook, PatchSet, assign
from podwire.testing.serving import kr8s_clients
from podwire.testing.serving.thread_pauses import PAUSES, pause_if_stopped
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.testing.instances.instance import Instance


@contextlib.contextmanager
def threads_in_pods() -> Generator[None]:
    """Pass the pod on to new threads and to jobs of thread pools; blocks may overlap."""
    pauses = PAUSES.installed() if THREAD.simulation is None else contextlib.nullcontext()
    with _PATCHES.installed(), pauses:
        yield


def _anyio_state(instance: Instance, shared: Hook, variable: object) -> Any:
    """Give each instance the state that anyio has once for each event loop."""
    if asyncio._get_running_loop() in (instance.loop, None):
        return instance.anyio_state
    return shared(variable)


def _in_pod(job: Callable[[], Any], *, is_thread: bool = False) -> Callable[[], Any]:
    """Return a function that runs ``job`` in the caller's instance, when that is not stopped."""
    context = contextvars.Context()
    context.run(CURRENT.set, CURRENT.get())

    def start() -> Any:
        pause_if_stopped()
        return job()

    def run() -> Any:
        instance = CURRENT.get()
        try:
            return job() if instance is None else run_killable(instance, start)
        except BaseException as error:
            # Other exceptions of a pool's job belong to its future.
            if instance and (is_thread or has_users_assertion(error)):
                instance.record(error)
            raise

    return functools.partial(context.run, run)


def _start(start: Hook, thread: Any) -> None:
    if kr8s_clients.is_shared_thread(thread):
        kr8s_clients.start_shared_thread(start, thread)
        return
    if CURRENT.get() is not None:
        reject_shared_worker(thread)
        _move_into_pod(thread)
    make_abandonable(thread)  # also outside pods, where the threads of their pools start
    start(thread)


def _move_into_pod(thread: Any) -> None:
    job = _in_pod(thread.run, is_thread=True)

    def run() -> None:
        with contextlib.suppress(Killed):
            job()

    assign("threading.Thread: run", thread, run)


def _own(instance: Instance, pool: Any) -> ThreadPoolExecutor:
    """Return an instance's copy of a pool, which may be the loop's default executor."""
    if (own := instance.pools.get(pool)) is None:
        setup = getattr(pool, "_initializer", None), getattr(pool, "_initargs", ())
        own = ThreadPoolExecutor(pool._max_workers, pool._thread_name_prefix, *setup)
        own = instance.pools.setdefault(pool, own)
    return own


def _submit(
    instance: Instance, submit: Hook, pool: Any, job: Any, /, *args: Any, **options: Any
) -> Any:
    call = _in_pod(functools.partial(job, *args, **options))
    # Between jobs, a pool's threads belong to no pod, so that they can exit.
    return outside_pods().run(submit, pool if pool._shutdown else _own(instance, pool), call)


def _shutdown(instance: Instance, shutdown: Hook, pool: Any, /, *args: Any, **options: Any) -> None:
    shutdown(_own(instance, pool), *args, **options)


def _set_default_executor(choose: Hook, loop: object, executor: object) -> None:
    if (instance := instance_on(loop)) and isinstance(executor, ThreadPoolExecutor):
        instance.default_executor = executor
    else:
        choose(loop, executor)


def _run_in_executor(run: Hook, loop: object, executor: object, func: object, *args: Any) -> Any:
    if (instance := instance_on(loop)) and executor is None:
        executor = instance.default_executor
    return run(loop, executor, func, *args)


_PATCHES: Final = PatchSet(
    {
        "threading.Thread: start": _start,
        "concurrent.futures.ThreadPoolExecutor: submit": in_pods(_submit),
        "concurrent.futures.ThreadPoolExecutor: shutdown": in_pods(_shutdown),
        "asyncio.BaseEventLoop: set_default_executor": _set_default_executor,
        "asyncio.BaseEventLoop: run_in_executor": _run_in_executor,
        "anyio.lowlevel.RunVar: _current_vars": in_pods(_anyio_state),
    }
)


def end_threads(instance: Instance) -> None:
    """End the threads of a dead instance; in real time, each at its next pause."""
    instance.is_unwinding = True
    for pool in list(instance.pools.values()):
        outside_pods().run(pool.shutdown, wait=False, cancel_futures=True)
    if THREAD.simulation is not None:
        THREAD.simulation.threads.end(instance)
