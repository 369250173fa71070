"""Handles the child processes of served code, which are neither in its pod nor in virtual time."""

from __future__ import annotations

import contextlib
import os
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.sim.loop import NotSimulatedError, SimLoop
from podwire.testing.instances.instance import CURRENT, rejection
from podwire.testing.serving import environment, strictness
from podwire.testing.serving.network.errors import (
    LOG,
    RUN,
    owner_name,
    rejected,
    warn_once,
)
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance
    from podwire.testing.patches.installer import Hook

SUBPROCESS: Final = (
    "uses a subprocess, which runs on the host: the pod's network and faults are not emulated "
    f"for it; {RUN}"
)
# The processes of ``multiprocessing`` that were started in virtual time, and by which instance.
_CHILDREN: Final[weakref.WeakKeyDictionary[Any, weakref.ref[Instance]]] = (
    weakref.WeakKeyDictionary()
)


def warn_of_subprocess(instance: Instance) -> None:
    """Warn, once for each instance, that a process that it starts is not in its pod."""
    warn_once(instance, SUBPROCESS)


def check_python_child(instance: Instance, what: str) -> None:
    """Warn of a process that runs the program's own code; on request, reject it in virtual time."""
    if not (isinstance(instance.loop, SimLoop) and strictness.is_strict()):
        warn_of_subprocess(instance)
        return
    text = (
        f"served code in {owner_name(instance)} cannot use {what} in virtual time, because other "
        f"processes run on the host and in real time: use threads, or use real time and {RUN}"
    )
    LOG.error("%s", text)
    raise rejection(NotSimulatedError(text))


def start_process(instance: Instance, original: Hook, process: Any) -> None:
    """Start a process of ``multiprocessing``; only the start method fork raises an audit event."""
    check_python_child(instance, "multiprocessing")
    with environment.exported(instance):
        original(process)
    if isinstance(instance.loop, SimLoop):
        _CHILDREN[process] = weakref.ref(instance)


def leave_pod_after_fork() -> None:
    """Move a child of served code to the host and to real time, with its pod's variables."""
    if (instance := CURRENT.get()) is None:
        return
    THREAD.leave()  # the scheduler's threads do not exist here
    changes = environment.changes_of(instance)
    CURRENT.set(None)
    for name, value in changes.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value


def check_survivors(instance: Instance) -> None:
    """Fail a search in which a process continues the work of a crashed instance."""
    if not strictness.is_searching():
        return
    for process, parent in list(_CHILDREN.items()):
        # It is closed, or the search has forked since its start.
        with contextlib.suppress(ValueError, AssertionError):
            if parent() is instance and process.is_alive():
                what = "multiprocessing in a search, because the process survives the pod's crash"
                instance.context().run(rejected, instance, what, "use threads")
