"""Passes on the environment variables that served code sets only once for each process.

A *loader* is a function that a cache or a flag keeps from running again.  Each real process would
run it, but pods share that cache or flag, so only the first one does.  Later instances therefore
inherit what it has set, also in later tests.  Code that runs in each instance is not a loader, and
its variables stay private, such as one that only the leader sets.  A loader can be overlooked, so
the ``KeyError`` of a replica that misses such a variable gets a note.

Podwire recognizes a cache decorator, and a function that tests a shared variable, attribute or
container and also changes it.  The test can be a condition or a clause such as ``except KeyError``,
and the function can load through ``asyncio.to_thread``.  In installed packages, Podwire recognizes
only cached functions and global variables.
"""

from __future__ import annotations

import inspect
import os
import weakref
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.testing.instances.imports import is_private
from podwire.testing.instances.instance import outside_pods
from podwire.testing.serving import control_flow
from podwire.testing.serving.callers import awaiting_frames, is_installed, served_frames
from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from types import CodeType, FrameType

    from podwire.testing.instances.instance import Instance

# The most recent variables, and the most recent workloads for each, that are remembered.
MAX_VARIABLES: Final = 10_000
MAX_WORKLOADS: Final = 100


class Setting(NamedTuple):
    """A loader's change of a variable; None stands for an unset variable."""

    value: str | None
    # The test's value at that time.  If the test changes it, the setting no longer applies.
    of_test: str | None
    loader: CodeType
    # The loader's line that has made the change.
    line: int


# By variable and workload, the most recent last.
_SETTINGS: Final[dict[str, dict[str, Setting]]] = {}
# By variable and workload, the functions and lines that have set it privately, the innermost first.
_PRIVATE: Final[dict[tuple[str, str], list[tuple[CodeType, int]]]] = {}
# The loaders that each instance has run itself, for example after the test has cleared their cache.
_HAS_RUN: Final[weakref.WeakKeyDictionary[Instance, set[CodeType]]] = weakref.WeakKeyDictionary()


def names() -> list[str]:
    """Return the variables that an instance may inherit."""
    return list(_SETTINGS)


def note_change(instance: Instance, name: str, value: str | None) -> None:
    """Remember the caller's change of a variable."""
    if name in instance.variables:
        return
    frames = served_frames() + awaiting_frames(instance)
    if (loader := _find_loader(frames)) is None:
        _PRIVATE.pop((name, instance.workload), None)
        if value is not None and frames and not any(map(is_private, frames)):
            _PRIVATE[name, instance.workload] = [(each.f_code, each.f_lineno) for each in frames]
        if len(_PRIVATE) > MAX_VARIABLES:
            del _PRIVATE[next(iter(_PRIVATE))]
        return
    _HAS_RUN.setdefault(instance, set()).add(loader.f_code)
    by_workload = _SETTINGS[name] = _SETTINGS.pop(name, {})
    by_workload.pop(instance.workload, None)
    by_workload[instance.workload] = Setting(
        value, _value_of_test(name), loader.f_code, loader.f_lineno
    )
    for table, limit in ((_SETTINGS, MAX_VARIABLES), (by_workload, MAX_WORKLOADS)):
        if len(table) > limit:
            del table[next(iter(table))]


def inherited(instance: Instance, name: str) -> Setting | None:
    """Return the setting that applies to the caller's read of a variable that it has not set."""
    by_workload = _SETTINGS.get(name, {}).copy()
    if not by_workload:
        return None
    workload = instance.workload if instance.workload in by_workload else list(by_workload)[-1]
    setting = by_workload[workload]
    if setting.of_test != _value_of_test(name) or setting.loader in _HAS_RUN.get(instance, ()):
        return None
    if instance.modules is not None and not is_installed(setting.loader.co_filename):
        return None  # it has its own copy of that loader
    frames = served_frames()
    if setting.loader.co_flags & inspect.CO_COROUTINE:
        frames += awaiting_frames(instance)
    is_foreign = workload != instance.workload
    if _is_repeating(setting, frames) or (is_foreign and _is_setting_default(frames)):
        return None
    if is_foreign and _is_unrelated_read(name, setting.loader, frames):
        raise rejected(
            instance,
            f"the environment variable {name!r}, which {setting.loader.co_qualname}() has set in "
            f"{workload}, because that function runs only once for all pods, and this program may "
            "never call it",
            "call it before the serve block",
        )
    return setting


def explain_missing(instance: Instance, name: str, error: KeyError) -> None:
    """Add a note if the caller misses a variable that another instance has set."""
    places = _PRIVATE.get((name, instance.workload))
    if places is None:
        return
    code, line = next((each for each in places if not is_installed(each[0].co_filename)), places[0])
    error.add_note(
        f"Another instance of the program has set this variable at {code.co_filename}:{line}. If "
        "that code runs only once for each process, call it before the serve block."
    )


def _value_of_test(name: str) -> str | None:
    return outside_pods().run(os.environ.get, name)


def _find_loader(frames: list[FrameType]) -> FrameType | None:
    """Return the innermost function that has a cache, or tests a flag that it or a callee sets."""
    assigned: set[str] = set()
    for frame in frames:
        code = frame.f_code
        if is_private(frame):
            continue  # each container has its own caches and flags
        if is_installed(code.co_filename):
            # The methods of frameworks test and set attributes for each request.
            flags = control_flow.assigned_names(code, ["STORE_GLOBAL"])
        else:
            assigned |= control_flow.assigned_names(code)
            flags = assigned | control_flow.reused_containers(frame)
        if (flags and flags & control_flow.tested_names(frame)) or control_flow.is_memoized(frame):
            return frame
    return None


def _is_repeating(setting: Setting, frames: list[FrameType]) -> bool:
    """Return whether the caller runs the loader again, and has not passed the change yet."""
    return any(each.f_code is setting.loader and each.f_lineno <= setting.line for each in frames)


def _is_unrelated_read(name: str, loader: CodeType, frames: list[FrameType]) -> bool:
    """Return whether the user's code names a variable, and nothing links it to the loader."""
    readers = [each for each in frames if not is_installed(each.f_code.co_filename)]
    if not any(name in each.f_code.co_consts for each in readers):
        return False  # it may only copy or search the whole environment
    return not any(
        each.f_code.co_filename == loader.co_filename
        or loader.co_name in each.f_code.co_names
        or loader.co_name in each.f_globals
        for each in readers
    )


def _is_setting_default(frames: list[FrameType]) -> bool:
    """Return whether the caller reads a variable only to set it if it is missing."""
    match [frame.f_code for frame in frames[:2]]:
        case [method, _] if method.co_name == "setdefault":
            return True
        case [method, caller] if method.co_name == "__contains__":
            return control_flow.assigns_items(caller)
    return False
