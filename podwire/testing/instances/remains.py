"""Disables the finalizers of the objects that a crashed instance leaves behind.

Python runs code when it frees an object: ``__del__``, or the ``finally`` blocks of a suspended
coroutine or generator.  Objects do not record who created them, so a breadth-first search finds
those that the dead code could reach: from its frames, and from the variables of their modules.  It
does not enter what belongs to the whole process, such as classes, the event loop and the cluster.
The objects that ``ownership`` attributes to other code keep their finalizers.

An object that is stored only elsewhere, such as in another module, is finalized when it is freed.
So is an object in a reference cycle that only a thread's ``with`` or ``for`` statement refers to.
"""

from __future__ import annotations

import asyncio
import enum
import functools
import gc
import io
import socket
import sys
import types
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython.finalizers import disable_finalizer
from podwire.testing.instances.object_search import ObjectSearch, identity
from podwire.testing.instances.ownership import (
    FRAME_ATTRIBUTES,
    OlderObjects,
    data_in,
    is_podwires_code,
    is_process_wide,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable

_NAMED: Final = (types.ModuleType, types.FunctionType, type)
# These have no finalizer to disable, but the search must not pass over them: running functions can
# also see the value of a cell, and a socket may have to be closed.
_RECORDED: Final = (types.CellType, socket.socket)
# The locks of this package know which task holds them.
_ANYIO: Final = "anyio."
_RUNNING_CODE: Final = (asyncio.Task, types.CoroutineType)


class _Kind(enum.Enum):
    """How the search treats the objects of a class."""

    SKIPPED = enum.auto()
    PLAIN = enum.auto()
    RECORDED = enum.auto()
    FINALIZED = enum.auto()
    FUNCTION = enum.auto()
    SUSPENDED = enum.auto()


class Remains:
    """What a crashed instance could reach.  The objects stay alive until ``clear``."""

    def __init__(self) -> None:
        self._kinds: dict[type, _Kind] = {}
        self._search = ObjectSearch(functools.partial(_is_plain, self._kinds))
        # The objects that are not plain data, by identity.
        self._visited: dict[int, object] = {}
        # The variables of the modules that the search has entered.
        self._modules: list[dict[str, Any]] = []
        # The evidence for objects that belong to other code: see ``ownership``.
        self.older = OlderObjects()
        self.held_by_the_living: Callable[[Container[int]], set[int]] = lambda shared: set()
        # The event loops that have run the dead code.
        self.loops: list[object] = []
        # Whether the tasks of the main event loop have been added.
        self.has_tasks = False

    def add(self, roots: Iterable[object]) -> None:
        """Disable the finalizers of some objects, and of all that they refer to."""
        finalized: list[object] = []
        self._search.run(roots, functools.partial(self._visit, finalized))
        spared = self._of_the_living(finalized)
        for each in finalized:
            if identity(each) in spared:
                self._forget(each)  # its owner decides when it is freed
            else:
                self._disable(each)

    def _of_the_living(self, finalized: list[object]) -> set[int]:
        """Return the identities of those objects that belong to the test or to another pod."""
        data = [each for each in finalized if not issubclass(type(each), _RUNNING_CODE)]
        older = {identity(each) for each in data if each in self.older}
        undecided = {identity(each) for each in data if not is_podwires_code(each)} - older
        if not undecided:
            return older
        return older | (undecided & self.held_by_the_living(self._search.recorded))

    def _forget(self, target: object) -> None:
        self._search.forget(target)
        self._visited.pop(identity(target), None)

    def _disable(self, target: object) -> None:
        disable_finalizer(target)
        if type(target) is types.AsyncGeneratorType:
            for loop in self.loops:  # closing a loop would close the generator
                getattr(loop, "_asyncgens", set()).discard(target)

    def add_frames(self, frames: Iterable[types.FrameType]) -> None:
        """Add the variables of running functions."""
        roots: list[object] = []
        for frame in frames:
            roots += frame.f_locals.values()
            roots += self._module_variables(frame.f_globals)
        self.add(roots)

    def __contains__(self, target: object) -> bool:
        return identity(target) in self._visited

    def objects(self) -> list[object]:
        """Return what has been found so far, except plain data."""
        return list(self._visited.values())

    def packages(self) -> set[str]:
        """Return the packages whose modules, functions, classes or objects have been found."""
        values = [value for variables in self._modules for value in list(variables.values())]
        values += self._kinds
        values += [each for each in self.objects() if type(each) in _NAMED]
        return set(map(_package_of, values))

    def clear(self) -> None:
        """Let Python free the objects."""
        self._search.recorded.clear()
        self._visited.clear()
        self._kinds.clear()
        self._modules.clear()

    def _visit(self, finalized: list[object], target: Any) -> list[object]:
        """Append an object to ``finalized`` if it has a finalizer; return those to visit next."""
        cls = type(target)
        kind = _cached_kind(self._kinds, cls)
        if _is_living_task(target):
            self._search.forget(target)  # it may be added when it has ended
            return []
        self._visited[identity(target)] = target
        if kind in (_Kind.PLAIN, _Kind.RECORDED):
            return gc.get_referents(target)
        if kind is _Kind.SKIPPED:
            return []
        if kind is _Kind.FUNCTION:
            own = [target.__closure__, target.__defaults__, target.__kwdefaults__]
            return own + self._module_variables(target.__globals__)
        finalized.append(target)
        found = gc.get_referents(target)
        if kind is _Kind.SUSPENDED and (frame := getattr(target, FRAME_ATTRIBUTES[cls])):
            found += self._module_variables(frame.f_globals)
        return found

    def _module_variables(self, variables: dict[str, Any]) -> list[object]:
        """Return the data of a module and its classes, where dead code may have stored objects."""
        if not self._search.record([variables]):
            return []
        package = str(variables.get("__name__")).partition(".")[0]
        if package == "podwire" or package in sys.stdlib_module_names:
            return []
        self._modules.append(variables)
        found = data_in(variables)
        for cls in [each for each in found if issubclass(type(each), type)]:
            if cls.__module__ == variables.get("__name__"):
                found += data_in(vars(cls))
        return found


def _package_of(value: Any) -> str:
    cls = type(value)
    if cls is types.ModuleType:
        module = vars(value).get("__name__")
    elif cls is types.FunctionType or issubclass(cls, type):
        module = value.__module__
    else:
        module = cls.__module__
    return str(module).partition(".")[0]


def _is_living_task(target: Any) -> bool:
    """Return whether an object is an unfinished task; those of dead code count as cancelled."""
    return issubclass(type(target), asyncio.Task) and not target.done()


def _is_plain(kinds: dict[type, _Kind], cls: type) -> bool:
    return _cached_kind(kinds, cls) is _Kind.PLAIN


def _cached_kind(kinds: dict[type, _Kind], cls: type) -> _Kind:
    return kinds.get(cls) or kinds.setdefault(cls, _kind_of(cls))


def _kind_of(cls: type) -> _Kind:
    if issubclass(cls, asyncio.Task):
        return _Kind.FINALIZED
    if issubclass(cls, asyncio.Future):  # virtual time has its own subclasses
        return _Kind.PLAIN
    if is_process_wide(cls):
        return _Kind.SKIPPED
    if cls is types.FunctionType:
        return _Kind.FUNCTION
    if cls in FRAME_ATTRIBUTES:
        return _Kind.SUSPENDED
    # A finalizer in C only frees a resource, such as a descriptor.  That of a stream calls `close`.
    method = "close" if issubclass(cls, io.IOBase) else "__del__"
    for name in ("__del__", method):
        if isinstance(getattr(cls, name, None), types.FunctionType):
            return _Kind.FINALIZED
    if issubclass(cls, _RECORDED) or str(cls.__module__).startswith(_ANYIO):
        return _Kind.RECORDED
    return _Kind.PLAIN
