"""Decides which of the objects that crashed code could reach belong to other code.

Python does not record who created an object, but two kinds of evidence exist:

- The object is older than the ``serve`` block, so none of the block's pods has created it.
- A function of the test or of a live pod has its own reference to the object.  A path through a
  module or through a shared container is no evidence, because the dead code may have stored its
  object there.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import gc
import logging
import sys
import threading
import traceback
import types
import weakref
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.errors import is_users

if TYPE_CHECKING:
    from collections.abc import Collection, Container, Iterable, Mapping

# Each search ends after this many objects; it visits the nearest ones first.
MAX_OBJECTS: Final = 20_000
_PROCESS_WIDE: Final = (
    type,
    types.ModuleType,
    types.FrameType,
    types.CodeType,
    asyncio.AbstractEventLoop,
    contextvars.Context,
    logging.Logger,
    threading.Thread,
)
# The attribute that has the frame of each kind of suspended function.
FRAME_ATTRIBUTES: Final[dict[type, str]] = {
    types.CoroutineType: "cr_frame",
    types.GeneratorType: "gi_frame",
    types.AsyncGeneratorType: "ag_frame",
}
_is_users: Final = functools.lru_cache(maxsize=4096)(is_users)


def is_process_wide(cls: type) -> bool:
    """Return whether the objects of a class belong to no pod, so that no search enters them."""
    return issubclass(cls, _PROCESS_WIDE) or str(cls.__module__).startswith("podwire.")


def _is_opaque(cls: type, known: dict[int, bool]) -> bool:
    """A task leads to the variables of its owner, and a fixture to the whole test session."""
    if id(cls) not in known:
        is_pytests = str(cls.__module__).startswith("_pytest.")
        known[id(cls)] = is_process_wide(cls) or is_pytests or issubclass(cls, asyncio.Future)
    return known[id(cls)]


def is_podwires_code(target: Any) -> bool:
    """Return whether an object is a suspended function of Podwire, such as a block of the test."""
    attribute = FRAME_ATTRIBUTES.get(type(target))
    frame = getattr(target, attribute) if attribute else None
    return frame is not None and str(frame.f_globals.get("__name__")).startswith("podwire.")


def data_in(namespace: Mapping[str, Any]) -> list[Any]:
    """Return the values of a module's or a class's variables, without its functions."""
    return [
        value
        for name, value in list(namespace.items())
        if not name.startswith("__") and type(value) is not types.FunctionType
    ]


class OlderObjects:
    """The objects that a program could reach before it was served."""

    def __init__(self, roots: Iterable[object] = ()) -> None:
        self._weak: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        # Those with a finalizer whose ``__slots__`` allow no weak reference.
        self._strong: dict[int, object] = {}
        seen: dict[int, object] = {}
        known: dict[int, bool] = {}
        waiting = deque(roots)
        while waiting and len(seen) < MAX_OBJECTS:
            each = waiting.popleft()
            if id(each) in seen:
                continue
            seen[id(each)] = each
            found = _users_variables(each)
            if found is None and not _is_opaque(type(each), known):
                self._add(each)
                found = gc.get_referents(each)
            waiting.extend(filter(gc.is_tracked, found or ()))

    def _add(self, target: Any) -> None:
        cls = type(target)
        if cls.__module__ == "builtins" and not _is_started_generator(target):
            return  # the cleanup of a generator belongs to the code that starts it
        if cls.__weakrefoffset__:
            self._weak[id(target)] = target
        elif hasattr(cls, "__del__"):
            self._strong[id(target)] = target

    def __contains__(self, target: object) -> bool:
        return id(target) in self._weak or id(target) in self._strong

    def drop_strong_references(self) -> None:
        """Stop keeping any object alive."""
        self._strong.clear()


def _is_started_generator(target: Any) -> bool:
    if type(target) is types.GeneratorType:
        return bool(target.gi_suspended)
    return type(target) is types.AsyncGeneratorType and (target.ag_suspended or target.ag_running)


def _users_variables(target: Any) -> list[object] | None:
    """Return what a function, a module or a class leads to, or None for another object."""
    cls = type(target)
    if cls is types.FunctionType:
        module = sys.modules.get(target.__globals__.get("__name__", ""))
        found = [target.__closure__, target.__defaults__, target.__kwdefaults__, module]
        # A module may have been executed without being registered.
        return [*found, *data_in(target.__globals__)] if _is_unlisted(target, module) else found
    if issubclass(cls, types.ModuleType):
        variables = vars(target)
        if not _is_users(variables.get("__file__") or "<none>"):
            return []
        return [value for name, value in list(variables.items()) if not name.startswith("__")]
    if issubclass(cls, type):
        module = sys.modules.get(str(target.__module__))
        is_own = _is_users(getattr(module, "__file__", None) or "<none>")
        return [module, *data_in(vars(target))] if is_own else []
    return None


def _is_unlisted(function: Any, module: object) -> bool:
    return getattr(module, "__dict__", None) is not function.__globals__


def held_by_the_living(
    loop: asyncio.AbstractEventLoop, dead_threads: Collection[int], shared: Container[int]
) -> set[int]:
    """Return the IDs of the objects to which running functions have their own references.

    ``shared`` has the IDs of those that the dead code could reach, at which each path ends.
    """
    seen: dict[int, object] = {}
    known: dict[int, bool] = {}
    waiting = deque([*_task_variables(loop), *_thread_variables(dead_threads)])
    while waiting and len(seen) < MAX_OBJECTS:
        each = waiting.popleft()
        if id(each) in seen:
            continue
        seen[id(each)] = each
        cls = type(each)
        if id(each) in shared or cls is types.FunctionType or is_podwires_code(each):
            continue
        if not _is_opaque(cls, known):
            waiting.extend(filter(gc.is_tracked, gc.get_referents(each)))
    return set(seen)


def _task_variables(loop: asyncio.AbstractEventLoop) -> list[object]:
    """The tasks of the dead code count as cancelled, so they are not among these."""
    values: list[object] = []
    for task in asyncio.all_tasks(loop):
        coroutine: Any = task.get_coro()
        while type(coroutine) is types.CoroutineType:
            if _is_users(coroutine.cr_code.co_filename):
                # Unlike ``f_locals``, this leaves no copy that would keep the objects alive.
                for each in gc.get_referents(coroutine):
                    values += gc.get_referents(each) if type(each) is types.CellType else [each]
            coroutine = coroutine.cr_await
    return [each for each in values if type(each) is not types.CoroutineType]


def _thread_variables(dead_threads: Collection[int]) -> list[object]:
    values: list[object] = []
    stacks = sys._current_frames()
    stacks[threading.get_ident()] = sys._getframe(1)  # this frame would be part of a cycle
    for ident, innermost in stacks.items():
        if ident in dead_threads:
            continue
        for frame, _ in traceback.walk_stack(innermost):
            code = frame.f_code
            if code.co_name != "<module>" and _is_users(code.co_filename):
                values += frame.f_locals.values()
    return values
