"""Replaces functions of the standard library temporarily, including those written in C.

Assigning to ``time.monotonic`` would miss ``from time import monotonic`` and defaults such as
``timer=time.monotonic``.  A built-in function therefore keeps its identity, and only the C function
behind it is exchanged.  Libraries such as time-machine do the same, but for all threads, and not
for the monotonic clock.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import gc
import threading
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    # Takes the original function and returns its replacement.
    Wrap = Callable[[Any], Callable[..., Any]]

_METH_VARARGS_KEYWORDS: Final = 0x3
_POINTER, _OBJECT = ctypes.c_void_p, ctypes.py_object
# The fields of CPython's PyCFunctionObject.
_Fields: Final = _POINTER * 5
_DEFINITION, _SELF, _MODULE, _WEAK_REFERENCES, _VECTORCALL = range(5)
_new_function: Final = ctypes.PYFUNCTYPE(_OBJECT, _POINTER, _POINTER, _POINTER)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)
_type_modified: Final = ctypes.PYFUNCTYPE(None, _OBJECT)(("PyType_Modified", ctypes.pythonapi))


class _Definition(ctypes.Structure):
    """CPython's PyMethodDef."""

    _fields_ = (("name", _POINTER), ("call", _POINTER), ("flags", ctypes.c_int), ("doc", _POINTER))


@functools.cache  # never freed: a call in another thread may still use it
def _calling_self(original: int) -> _Definition:
    """Return a definition with the same name, whose function calls its ``__self__``."""
    known = _Definition.from_address(original)
    call = ctypes.cast(ctypes.pythonapi.PyObject_Call, _POINTER)
    return _Definition(known.name, call, _METH_VARARGS_KEYWORDS, known.doc)


def _fields(function: object) -> Any:
    size = object.__basicsize__ + ctypes.sizeof(_Fields)
    if BuiltinFunctionType.__basicsize__ != size:
        raise PodwireError("virtual time does not support this Python version: use CPython 3.13")
    return _Fields.from_address(id(function) + object.__basicsize__)


def _exchange(function: object, spare: object) -> None:
    """Swap the behavior of two built-in functions, in a single step for other threads."""
    one, other = _fields(function), _fields(spare)
    ones, others = one[:], other[:]
    for index in (_MODULE, _WEAK_REFERENCES):
        ones[index], others[index] = others[index], ones[index]
    one[:], other[:] = others, ones


class Redirects(contextlib.ExitStack[None]):
    """A set of replacements, which ``close`` reverts."""

    def function(self, owner: object, name: str, wrap: Wrap) -> None:
        """Replace a module's function; for a built-in function, also all references to it."""
        function = getattr(owner, name)
        if type(function) is BuiltinFunctionType:
            self.builtin(function, wrap)
        else:  # already replaced, for example by a mock
            setattr(owner, name, wrap(function))
            self.callback(setattr, owner, name, function)

    def variable(self, owner: object, name: str, value: object) -> None:
        """Replace a module's variable."""
        self.callback(setattr, owner, name, getattr(owner, name, None))
        setattr(owner, name, value)

    def builtin(self, function: object, wrap: Wrap) -> None:
        """Change what a built-in function does."""
        fields = _fields(function)
        replacement = wrap(_new_function(fields[_DEFINITION], fields[_SELF], None))
        definition = _calling_self(fields[_DEFINITION])
        spare = _new_function(ctypes.addressof(definition), id(replacement), None)
        _exchange(function, spare)
        self.callback(_exchange, function, spare)

    def method(self, owner: type, name: str, wrap: Callable[[Any], object]) -> None:
        """Replace a method, also of a built-in class."""
        (attributes,) = gc.get_referents(vars(owner))

        def assign(value: object) -> None:
            previous = attributes[name]  # alive until the interpreter's caches have dropped it
            attributes[name] = value
            _type_modified(owner)
            del previous

        self.callback(assign, attributes[name])
        assign(wrap(attributes[name]))


class SharedRedirects:
    """Replacements that are in place while at least one simulation needs them."""

    def __init__(self, *installers: Callable[[Redirects], None]) -> None:
        self._installers = installers
        self._lock = threading.Lock()
        self._users = 0
        self._redirects = Redirects()

    @contextlib.contextmanager
    def installed(self) -> Generator[None]:
        """Keep the replacements in place during the block."""
        try:
            with self._lock:
                self._users += 1
                for install in self._installers if self._users == 1 else ():
                    install(self._redirects)
            yield
        finally:
            with self._lock:
                self._users -= 1
                if not self._users:
                    self._redirects.close()
