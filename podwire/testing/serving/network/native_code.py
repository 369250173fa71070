"""Rejects the network calls that native libraries make for served code.

C code raises no audit event, and a connection may be closed again before Python runs.  The
``Interceptor`` therefore reports each call as it is made, and this module decides whose it is:

- A call on a Python thread belongs to the code that runs there.
- A call on a library's background thread belongs to the code that last created a socket, a pipe or
  a thread in that library.

A call of served code fails with EACCES.  A background thread may then repeat it forever, so that
thread's calls for that address keep failing, also after the ``serve`` block.  A server fails as
early as ``bind``, where every library expects errors: some abort the process if ``listen`` fails.
On the port at which ``serve`` waits for the program, the program's startup fails too.

If the test and served code use the same library concurrently, a background call may be attributed
to the wrong one.  If they share its thread, as with ``zmq.Context.instance()``, the test cannot
reach an address that a pod has tried.
"""

from __future__ import annotations

import contextlib
import contextvars
import os
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython.native_calls import Call, Interceptor
from podwire.emulator.net.addr import join_host_port
from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.network.errors import is_first_report, rejected
from podwire.testing.serving.network.pod import known_addresses
from podwire.testing.simulation.simulation import ThreadedLoop

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.testing.instances.instance import Instance

# How often the end of a block looks at background threads that are still running.
MAX_THREAD_CHECKS: Final = 200
# How many distinct calls of background threads are remembered.
MAX_ATTEMPTS: Final = 10_000
ACTIONS: Final = {
    "connect": "connect to",
    "bind": "bind",
    "listen": "listen on",
    "getaddrinfo": "look up",
}

# The instance that has used each library last, unless the test has used it since.
_USERS: Final[dict[str, Instance]] = {}
# The calls of background threads, by thread, and whether each was first made for served code.
_ATTEMPTS: Final[dict[tuple[int, Call], bool]] = {}
# One entry for each open ``serve`` block.
_BLOCKS: Final[list[None]] = []


def describe_escape(call: Call) -> str | None:
    """Return how a call would use the host's network, or None if it is harmless."""
    if call.host is None:
        return None
    if call.function == "getaddrinfo" and known_addresses(call.host):
        return None
    if call.function == "bind" and call.port == 0:  # libraries probe for IPv6 like this
        return None
    target = repr(call.host) if call.port is None else join_host_port(call.host, call.port)
    action = ACTIONS.get(call.function, "send to")
    return f"native code ({Path(call.library).name}) to {action} {target} on the host's network"


def _allows(call: Call) -> bool:
    if call.is_background:
        return _allows_in_background(call, threading.get_native_id())
    instance = _note_user(call.library)
    if instance is None or (what := describe_escape(call)) is None:
        return True
    _report(instance, call, what)
    return False


def _allows_in_background(call: Call, thread: int) -> bool:
    instance = _USERS.get(call.library)
    if (what := describe_escape(call)) is None:
        return True
    was_for_pod = _ATTEMPTS.get((thread, call))
    if was_for_pod:
        return False
    # If the test has made this call before, it may do so again when it has used the library last.
    if was_for_pod is None:
        _remember_attempt((thread, call), is_for_pod=instance is not None)
    if instance is None:
        return True
    _INTERCEPTOR.keep(call.library)
    _report(instance, call, what)
    return False


def _remember_attempt(attempt: tuple[int, Call], *, is_for_pod: bool) -> None:
    _ATTEMPTS[attempt] = is_for_pod
    if len(_ATTEMPTS) > MAX_ATTEMPTS:
        oldest_first = list(_ATTEMPTS.items())
        of_test = [known for known, was_for_pod in oldest_first if not was_for_pod]
        _ATTEMPTS.pop(of_test[0] if of_test else oldest_first[0][0], None)


def _report(instance: Instance, call: Call, what: str) -> None:
    if call.opens_server and call.port is not None:
        instance.on_native_server(Path(call.library).name, call.port)
    if is_first_report(instance, what):
        context = contextvars.Context()
        context.run(CURRENT.set, instance)
        alternative = "use a library that is based on Python's sockets"
        error = context.run(rejected, instance, what, alternative)
        if call.is_background:  # no caller gets EACCES, so the program could wait forever
            if isinstance(instance.loop, ThreadedLoop):
                instance.loop.threads.lost_call = str(error)
            instance.give_up(error)


def _note_user(library: str) -> Instance | None:
    """Record that the calling code uses a library, and return its instance."""
    instance = CURRENT.get()
    if _USERS.get(library) is instance:
        return instance
    outside_pods().run(_wait_until_idle)  # for the calls that the previous user has asked for
    if instance is None:
        _USERS.pop(library, None)
    else:
        _USERS[library] = instance
        _INTERCEPTOR.watch_sending(library)
    return instance


_INTERCEPTOR: Final = Interceptor(_allows)


def _load(original: Hook, *args: Any, **options: Any) -> Any:
    result = original(*args, **options)
    _INTERCEPTOR.add_new_libraries()
    return result


def _get_function(original: Hook, library: object, name: object) -> Any:
    function = original(library, name)
    _INTERCEPTOR.add_function(name, function)
    return function


_LOADERS: Final = PatchSet(
    {
        "importlib.machinery.ExtensionFileLoader: create_module": _load,
        "ctypes.CDLL: __init__": _load,
        "ctypes.CDLL: __getattribute__ __getitem__": _get_function,
    }
)


@contextlib.contextmanager
def checking_native_code() -> Generator[None]:
    """Check the calls of all native libraries, also of those loaded later; blocks may overlap."""
    _BLOCKS.append(None)
    try:
        _INTERCEPTOR.start()  # first, because it loads libraries itself
        with _LOADERS.installed():
            yield
    finally:
        _BLOCKS.pop()
        if not _BLOCKS:
            _INTERCEPTOR.stop()
            _USERS.clear()


def index_native_libraries() -> None:
    """Read the loaded libraries now, so that each fork of a search does not repeat this."""
    with checking_native_code():
        pass


def wait_for_background_threads() -> None:
    """Let libraries make the calls that served code has asked for, which virtual time outruns."""
    if _USERS:
        _wait_until_idle()


def _wait_until_idle() -> None:
    """Wait until two consecutive checks find no running background thread, or give up.

    A thread that waits for the interpreter's lock looks idle, but wakes up during one check.
    """
    idle_checks = 0
    for _ in range(MAX_THREAD_CHECKS):
        idle_checks = 0 if _has_running_background_thread() else idle_checks + 1
        if idle_checks > 1:
            return
        os.sched_yield()


def _has_running_background_thread() -> bool:
    python_threads = {str(thread.native_id) for thread in threading.enumerate()}
    for status in Path("/proc/self/task").glob("*/stat"):
        with contextlib.suppress(OSError):  # the thread has ended
            state = status.read_bytes().rpartition(b")")[2].split()[0]
            if state == b"R" and status.parent.name not in python_threads:
                return True
    return False
