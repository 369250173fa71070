"""Gives each instance its own ``threading.local`` attributes on the event loop's thread.

That thread stands for the main thread of every pod.  Without this, a library such as filelock
would take two replicas, or a crashed instance and its successor, for one owner.

At its first access, an instance gets a copy of the thread's real attributes, which imports and the
test have set.  The objects that the class's ``__init__`` creates are not shared: it runs again, as
it does for a new thread.  The hooks then do Python's attribute lookup with that copy.
"""

from __future__ import annotations

import itertools
import sys
import threading
import traceback
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython.thread_locals import constructor_arguments
from podwire.testing.instances.imports import shared_module_being_imported
from podwire.testing.instances.instance import CURRENT
from podwire.testing.instances.shared_local import SharedLocal
from podwire.testing.patches.installer import Hook, PatchSet

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

# How many calls may lie between a constructor and its access to an attribute.
MAX_CONSTRUCTOR_DEPTH: Final = 16
# What ``__init__`` sets to such a value is a default, which the real attribute overrides.
_CONSTANTS: Final = (type(None), int, float, str, bytes, tuple, frozenset)
_MISSING: Final[Any] = object()
_GET_REAL: Final[Any] = SharedLocal.__getattribute__


def _real_attributes(local: Any) -> dict[str, Any]:
    attributes: dict[str, Any] = _GET_REAL(local, "__dict__")
    return attributes


def _pods_attributes(local: threading.local) -> dict[str, Any] | None:
    """Return the calling instance's attributes, or None if the thread's real ones apply."""
    instance = CURRENT.get()
    if instance is None or instance.loop_thread != threading.get_ident():
        return None
    if (known := instance.thread_locals.get(id(local))) is not None:
        return known[1]
    if _is_for_process(local):
        return None
    return _copy_for(instance, local)


def _is_for_process(local: threading.local) -> bool:
    cls = type(local)
    if cls is not threading.local and cls.__module__.partition(".")[0] in sys.stdlib_module_names:
        return True  # such as asyncio's record of the event loop
    return _is_being_constructed(local) or shared_module_being_imported() is not None


def _is_being_constructed(local: threading.local) -> bool:
    callers = traceback.walk_stack(sys._getframe())
    for frame, _ in itertools.islice(callers, MAX_CONSTRUCTOR_DEPTH):
        code = frame.f_code
        is_constructor = code.co_name == "__init__" and code.co_argcount > 0
        if is_constructor and frame.f_locals.get(code.co_varnames[0]) is local:
            return True
    return False


def _copy_for(instance: Instance, local: threading.local) -> dict[str, Any]:
    real = _real_attributes(local)
    table, key = instance.thread_locals, id(local)
    attributes: dict[str, Any] = {}
    table[key] = weakref.ref(local, lambda _: table.pop(key, None)), attributes
    if type(local).__init__ is not object.__init__:
        args, options = constructor_arguments(local)
        try:
            type(local).__init__(local, *args, **options)
        except BaseException:
            del table[key]
            raise
    for name, value in real.items():
        if isinstance(attributes.get(name), _CONSTANTS):
            attributes[name] = value
    return attributes


def _class_attribute(local: threading.local, name: str) -> Any:
    for cls in type(local).__mro__:
        if name in vars(cls):
            return vars(cls)[name]
    return _MISSING


def _is_data_descriptor(attribute: object) -> bool:
    return hasattr(type(attribute), "__set__") or hasattr(type(attribute), "__delete__")


def _no_attribute(local: threading.local, name: str) -> AttributeError:
    return AttributeError(f"{type(local).__name__!r} object has no attribute {name!r}")


def _get(original: Hook, local: threading.local, name: str) -> Any:
    attributes = _pods_attributes(local)
    if attributes is None:
        return original(local, name)
    if name == "__dict__":
        return attributes
    inherited = _class_attribute(local, name)
    has_getter = hasattr(type(inherited), "__get__")
    if name in attributes and not (has_getter and _is_data_descriptor(inherited)):
        return attributes[name]
    if inherited is _MISSING:
        raise _no_attribute(local, name)
    return type(inherited).__get__(inherited, local, type(local)) if has_getter else inherited


# Python refuses to call the originals of these two while they are replaced.


def _attributes_to_change(local: threading.local, name: str) -> dict[str, Any]:
    if name == "__dict__":
        raise AttributeError(f"{type(local).__name__!r} object attribute '__dict__' is read-only")
    attributes = _pods_attributes(local)
    return _real_attributes(local) if attributes is None else attributes


def _set(_: Hook, local: threading.local, name: str, value: object) -> None:
    attributes = _attributes_to_change(local, name)
    if _is_data_descriptor(inherited := _class_attribute(local, name)):
        inherited.__set__(local, value)
    else:
        attributes[name] = value


def _delete(_: Hook, local: threading.local, name: str) -> None:
    attributes = _attributes_to_change(local, name)
    if _is_data_descriptor(inherited := _class_attribute(local, name)):
        inherited.__delete__(local)
    elif attributes.pop(name, _MISSING) is _MISSING:
        raise _no_attribute(local, name)


PATCHES: Final = PatchSet(
    {
        "threading.local: __getattribute__": _get,
        "threading.local: __setattr__": _set,
        "threading.local: __delattr__": _delete,
    }
)
