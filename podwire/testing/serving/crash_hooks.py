"""Records, while a pod runs, what a crash will have to release or to cancel.

The hooks of ``threading.Lock`` and ``RLock`` are in ``simulation.thread_hooks``.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import operator
import weakref
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.testing.instances.holdings import LOOP_HOLDINGS, THREAD_HOLDINGS, Holdings
from podwire.testing.instances.instance import CURRENT, in_pods
from podwire.testing.instances.thread_exit import exit_if_crashed
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving import audit, log_handlers, thread_locals, unix_sockets
from podwire.testing.serving.shared_clients import SHARED_CLIENTS
from podwire.testing.simulation.thread_hooks import WAITS

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.testing.instances.instance import Crash, Instance

# The audit events that precede a change outside the process.
EFFECTS: Final = frozenset(
    {"open", "sqlite3.connect", "subprocess.Popen", "mmap.__new__", "syslog.syslog"}
    | {f"os.{name}" for name in ("chflags", "chmod", "chown", "utime", "setxattr", "removexattr")}
    | {f"os.{name}" for name in ("link", "symlink", "mkdir", "remove", "rename", "rmdir")}
    | {f"os.{name}" for name in ("truncate", "lockf", "chdir", "putenv", "unsetenv")}
    | {f"os.{name}" for name in ("exec", "fork", "forkpty", "posix_spawn", "system")}
    | {"os.kill", "os.killpg"}
    | {f"fcntl.{name}" for name in ("fcntl", "flock", "ioctl", "lockf")}
    | {f"socket.{name}" for name in ("__new__", "bind", "connect", "sendmsg", "sendto")}
)
# Semaphores that were released by code that did not hold them.  They count events, so a crash
# must not return what its pod has consumed.
_COUNTERS: Final[weakref.WeakSet[Any]] = weakref.WeakSet()
# Semaphores that a ``with`` statement has entered, which always returns its permit.
_ENTERED: Final[weakref.WeakSet[Any]] = weakref.WeakSet()


@contextlib.contextmanager
def prepared_for_crashes() -> Generator[None]:
    """Keep the hooks in place during the block; blocks may overlap."""
    _install_audit_hook()
    with contextlib.ExitStack() as stack:
        for patches in (WAITS, _PATCHES, SHARED_CLIENTS):
            stack.enter_context(patches.installed())
        for module in (unix_sockets, thread_locals, log_handlers):
            stack.enter_context(module.PATCHES.installed())
        yield


@functools.cache
def _install_audit_hook() -> None:
    # Python cannot remove the hook, but it affects only the threads of crashed pods.
    audit.listen(EFFECTS, _before_effect)


def _before_effect(*_: object) -> None:
    # Python clears the module's variables when it exits.
    if exit_if_crashed is not None:
        exit_if_crashed()


# Locks and semaphores


def _set_lock_attribute(original: Hook, lock: asyncio.Lock, name: str, value: object) -> None:
    """Watch the lock's state, as a ``Condition`` has bound the lock's methods before any hook."""
    original(lock, name, value)
    if name != "_locked":
        return
    LOOP_HOLDINGS.remove(lock)
    if value and (instance := CURRENT.get()) is not None:
        LOOP_HOLDINGS.add(lock, instance, asyncio.Lock.release)


def _return_permit(semaphore: Any) -> None:
    if semaphore in _ENTERED or semaphore not in _COUNTERS:
        semaphore.release()
        _COUNTERS.discard(semaphore)  # this release does not make it one


def _note_permit(holdings: Holdings, semaphore: Any) -> None:
    """Record the test's permits too, so that its releases are recognized as a holder's."""
    instance = CURRENT.get()
    holdings.add(semaphore, instance, _return_permit, instance)


async def _acquire_in_task(original: Hook, semaphore: Any) -> Any:
    result = await original(semaphore)
    _note_permit(LOOP_HOLDINGS, semaphore)
    return result


def _acquire_in_thread(original: Hook, semaphore: Any, /, *args: Any, **options: Any) -> Any:
    is_acquired = original(semaphore, *args, **options)
    if is_acquired:
        _note_permit(THREAD_HOLDINGS, semaphore)
    return is_acquired


def _enter(acquire: Hook, original: Hook, semaphore: Any) -> Any:
    _ENTERED.add(semaphore)
    return acquire(original, semaphore)


def _release(
    holdings: Holdings, original: Hook, semaphore: Any, /, *args: Any, **options: Any
) -> None:
    original(semaphore, *args, **options)
    if not holdings.remove(semaphore, CURRENT.get()):
        _COUNTERS.add(semaphore)


def _exit_semaphore(original: Hook, semaphore: Any, *error: object) -> Any:
    LOOP_HOLDINGS.remove(semaphore, CURRENT.get())
    return original(semaphore, *error)


# Callbacks that code outside the pod would call


class _UnlessCrashed(NamedTuple):
    """A callback of a pod.  It may live much longer than the instance, so it does not keep it."""

    crash: Crash
    function: Callable[..., Any]

    def __call__(self, /, *args: Any, **options: Any) -> Any:
        return None if self.crash.has_happened else self.function(*args, **options)


def detach_finalizers(instance: Instance) -> None:
    """Unregister a crashed instance's finalizers, which would keep its objects in memory."""
    for finalizer, details in vars(weakref.finalize)["_registry"].copy().items():
        if isinstance(details.func, _UnlessCrashed) and details.func.crash is instance.crash:
            finalizer.detach()


def _finalize(
    instance: Instance, original: Hook, new: Any, target: Any, func: Any, /, *args: Any, **kw: Any
) -> None:
    original(new, target, _UnlessCrashed(instance.crash, func), *args, **kw)


def _add_done_callback(instance: Instance, original: Hook, future: Any, fn: Any) -> None:
    original(future, _UnlessCrashed(instance.crash, fn))


_PATCHES: Final = PatchSet(
    {
        "asyncio.Lock: __setattr__": _set_lock_attribute,
        "asyncio.Semaphore: acquire": _acquire_in_task,
        "asyncio.Semaphore: release": functools.partial(_release, LOOP_HOLDINGS),
        "asyncio.Semaphore: __aenter__": functools.partial(_enter, operator.call),
        "anyio.Semaphore: __aenter__": functools.partial(_enter, _acquire_in_task),
        "anyio.Semaphore: __aexit__": _exit_semaphore,
        "threading.Semaphore: acquire": _acquire_in_thread,
        "threading.Semaphore: __enter__": functools.partial(_enter, _acquire_in_thread),
        "threading.Semaphore: release": functools.partial(_release, THREAD_HOLDINGS),
        "threading.BoundedSemaphore: release": functools.partial(_release, THREAD_HOLDINGS),
        "weakref.finalize: __init__": in_pods(_finalize),
        "concurrent.futures.Future: add_done_callback": in_pods(_add_done_callback),
    }
)
