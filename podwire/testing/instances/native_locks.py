"""Releases the locks of native libraries that a killed thread holds.

A library such as h5py defines its lock in C, and takes it in Python with ``with``.  No hook sees
that, and a killed thread skips the exit of the statement.  Reentrant locks know their owner,
however: ``threading.Condition`` requires the method ``_is_owned``.  So the thread looks for such
locks before it ends, and releases its own when its stack has been unwound.  By then, the native
functions on that stack have released theirs, as they do after any exception.
"""

from __future__ import annotations

import gc
import sys
import types
from collections import deque
from importlib.machinery import EXTENSION_SUFFIXES
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.ownership import data_in, is_process_wide

if TYPE_CHECKING:
    from collections.abc import Iterable

# The search ends after this many objects; it visits the nearest ones first.
MAX_OBJECTS: Final = 20_000
# How often one lock is released at most.
MAX_RECURSION: Final = 10_000


def find(frames: Iterable[types.FrameType]) -> list[Any]:
    """Return the native locks in extension modules, and those that some frames can reach."""
    exported = _variables_of_extensions()
    classes = {each if issubclass(type(each), type) else type(each) for each in exported}
    lock_classes = tuple(cls for cls in classes if _is_lock_class(cls))
    if not lock_classes:
        return []
    roots: list[object] = [each for each in exported if issubclass(type(each), lock_classes)]
    for frame in frames:
        roots += frame.f_locals.values()
        roots += data_in(frame.f_globals)
    return _reachable_instances(roots, lock_classes)


def release(locks: Iterable[Any]) -> list[str]:
    """Release the calling thread's locks; return the classes of held locks without an owner."""
    undecided = []
    for lock in locks:
        cls = type(lock)
        if _defines(cls, "_is_owned"):
            _release_own(lock)
        elif lock.locked():
            undecided.append(f"{cls.__module__}.{cls.__qualname__}")
    return undecided


def _release_own(lock: Any) -> None:
    for _ in range(MAX_RECURSION):
        if not lock._is_owned():
            return
        lock.release()


def _variables_of_extensions() -> list[Any]:
    """Return the variables of the extension modules outside the standard library."""
    suffixes = tuple(EXTENSION_SUFFIXES)
    values: list[Any] = []
    for name, module in sys.modules.copy().items():
        if type(module) is not types.ModuleType or name in sys.stdlib_module_names:
            continue
        if str(vars(module).get("__file__")).endswith(suffixes):
            values += data_in(vars(module))
    return values


def _is_lock_class(cls: type) -> bool:
    """Return whether a class is a lock outside the standard library.

    Cython modules also have the classes that they import, such as the locks of asyncio.
    """
    if not (_defines(cls, "acquire") and _defines(cls, "release")):
        return False
    is_standard = str(cls.__module__).partition(".")[0] in sys.stdlib_module_names
    knows_state = _defines(cls, "_is_owned") or _defines(cls, "locked")
    return knows_state and _defines(cls, "__exit__") and not is_standard


def _defines(cls: type, name: str) -> bool:
    return any(name in vars(base) for base in cls.__mro__)


def _reachable_instances(roots: list[object], classes: tuple[type, ...]) -> list[Any]:
    found = []
    seen: dict[int, object] = {}
    waiting = deque(roots)
    while waiting and len(seen) < MAX_OBJECTS:
        each = waiting.popleft()
        if id(each) in seen:
            continue
        seen[id(each)] = each
        cls = type(each)
        if issubclass(cls, classes):
            found.append(each)
        elif cls is types.ModuleType:
            if str(vars(each).get("__name__")).partition(".")[0] not in sys.stdlib_module_names:
                waiting.extend(data_in(vars(each)))
        elif cls is not types.FunctionType and not is_process_wide(cls):
            waiting.extend(gc.get_referents(each))
    return found
