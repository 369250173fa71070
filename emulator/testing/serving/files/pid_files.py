"""Recognizes the lock files of which each real pod would have its own copy.

Served pods share the host's files, as if all were on one volume.  A program that locks a file to
keep a second copy of itself out of its container would then keep out its replicas.
"""

from __future__ import annotations

import asyncio
import os
import re
import threading
import weakref
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.files.descriptors import open_path
from podwire.emulator.testing.serving import control_flow, strictness
from podwire.emulator.testing.serving.asgi import LIFESPAN_TASK
from podwire.emulator.testing.serving.callers import served_frames
from podwire.emulator.testing.serving.failures import MAIN_TASK
from podwire.emulator.testing.serving.files.waiting import is_on_loop
from podwire.emulator.testing.serving.network.errors import warn_once

if TYPE_CHECKING:
    from podwire.emulator.testing.instances.instance import Instance

_PID_FILE: Final = re.compile(r"(^|[._-])pid(file)?([._-]lock)?$", re.IGNORECASE)
# For each event loop, the files that replicas could not have shared, with their workloads.
# It grows only while ``serve`` starts.
_UNSHARED: Final[weakref.WeakKeyDictionary[object, set[tuple[str, str]]]] = (
    weakref.WeakKeyDictionary()
)


def is_private(instance: Instance, number: int, holder: Instance, *, would_fail: bool) -> bool:
    """Return whether an instance may ignore another pod's record lock, and warn if so.

    ``would_fail`` is whether the caller would otherwise get an exception.
    """
    if strictness.is_strict():
        return False
    path, unshared = open_path(number), _UNSHARED.setdefault(instance.loop, set())
    if would_fail and holder.workload == instance.workload and _would_fail_serve(instance):
        unshared.add((path, instance.workload))
    if not (_PID_FILE.search(os.path.basename(path)) or (path, instance.workload) in unshared):
        return False
    warn_once(
        instance,
        f"locks {path}, which another pod has locked too. Both get the lock, because each real pod "
        "would have its own pid file, but they share its content. Put the pod's name into the "
        f"path, or set {strictness.VARIABLE}=1 if the file is on a shared volume",
    )
    return True


def _would_fail_serve(instance: Instance) -> bool:
    """Return whether an exception would end the program while ``serve`` waits for its start."""
    if is_on_loop():
        task = asyncio.current_task()
        is_main = task is not None and task.get_name() in (MAIN_TASK, LIFESPAN_TASK)
    else:
        is_main = threading.current_thread() is instance.main_thread
    if not (is_main and instance.is_awaited()):
        return False
    return not any(map(control_flow.may_handle_exception, served_frames()))
