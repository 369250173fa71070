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
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.errors import is_users
from podwire.testing.instances.object_search import ObjectSearch

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Container, Iterable, Mapping

# Older objects without a finalizer are remembered until a batch reaches this number, nearest first.
MAX_PLAIN_OBJECTS: Final = 20_000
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


def _is_opaque(cls: type) -> bool:
    """Return whether searches stop at the objects of a class.

    A task leads to the variables of its owner, and a fixture to the whole test session.
    """
    is_pytests = str(cls.__module__).startswith("_pytest.")
    return is_process_wide(cls) or is_pytests or issubclass(cls, asyncio.Future)


def _is_plain(cls: type) -> bool:
    """Return whether the objects of a class are data without a finalizer."""
    return not (_is_opaque(cls) or cls is types.FunctionType or hasattr(cls, "__del__"))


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
        self._plain_count = 0
        is_plain = functools.cache(_is_plain)
        ObjectSearch(functools.partial(self._is_passed_over, is_plain)).run(roots, self._visit)

    def _is_passed_over(self, is_plain: Callable[[type], bool], cls: type) -> bool:
        """Return whether the search need not record the objects of a class.

        An object without a finalizer matters if it holds a file: see ``interpreter_exit``.
        """
        is_full = self._plain_count >= MAX_PLAIN_OBJECTS
        return (is_full or cls.__module__ == "builtins") and is_plain(cls)

    def _visit(self, target: object) -> list[object]:
        found = _users_variables(target)
        if found is None and not _is_opaque(type(target)):
            self._add(target)
            found = gc.get_referents(target)
        return found or []

    def _add(self, target: Any) -> None:
        cls = type(target)
        if cls.__module__ == "builtins" and not _is_started_generator(target):
            return  # the cleanup of a generator belongs to the code that starts it
        self._plain_count += not hasattr(cls, "__del__")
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
    """Return the identities of the objects to which running functions have their own references.

    ``shared`` has the identities of those that the dead code could reach, at which each path ends.
    """
    search = ObjectSearch(functools.cache(_is_plain), boundary=shared)
    search.run([*_task_variables(loop), *_thread_variables(dead_threads)], _own_references)
    return set(search.recorded)


def _own_references(target: object) -> list[object]:
    cls = type(target)
    if cls is types.FunctionType or is_podwires_code(target) or _is_opaque(cls):
        return []
    return gc.get_referents(target)


def _task_variables(loop: asyncio.AbstractEventLoop) -> list[object]:
    """Return the variables of the user's coroutines in all unfinished tasks.

    The tasks of the dead code count as cancelled, so they are not among these.
    """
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
