"""Reads from a running function's bytecode whether it runs only once.

``loaded_settings`` uses this to recognize a function that a cache or a flag guards.
The source is of no use, because a script on standard input has none.  The results are estimates.
"""

from __future__ import annotations

import dis
import functools
import inspect
import threading
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator
    from types import CodeType, FrameType

# For how many functions the results are kept.
MAX_FUNCTIONS: Final = 1024
_NONLOCAL_STORES: Final = ("STORE_GLOBAL", "STORE_DEREF", "STORE_ATTR")
_NONLOCAL_LOADS: Final = ("LOAD_GLOBAL", "LOAD_DEREF", "LOAD_ATTR", "LOAD_CONST")
# A function can change these without an assignment.
_MUTABLE: Final = (dict, list, set, threading.Event)
# A ``try`` statement that catches one of these tests whether something exists.
_LOOKUP_ERRORS: Final = ("AttributeError", "IndexError", "KeyError", "LookupError", "NameError")


@functools.lru_cache(maxsize=MAX_FUNCTIONS)
def _instructions(code: CodeType) -> list[dis.Instruction]:
    return list(dis.get_instructions(code))


def _line_of(instruction: dis.Instruction) -> int | None:
    return instruction.positions.lineno if instruction.positions else None


def assigned_names(code: CodeType, operations: Collection[str] = _NONLOCAL_STORES) -> set[str]:
    """Return the attributes and the variables other than its own that a function assigns."""
    names = {each.argval for each in _instructions(code) if each.opname in operations}
    return names - set(code.co_cellvars)


def assigns_items(code: CodeType) -> bool:
    """Return whether a function has a statement such as ``mapping[key] = value``."""
    return any(each.opname == "STORE_SUBSCR" for each in _instructions(code))


def _lookups(frame: FrameType) -> Iterator[dis.Instruction]:
    """Yield the instructions of the ``try`` blocks for missing values that a frame has left."""
    instructions = _instructions(frame.f_code)
    bytecode: Any = dis.Bytecode(frame.f_code)
    for entry in bytecode.exception_entries:
        caught = next((each.argval for each in instructions if each.offset > entry.target), None)
        if entry.end <= frame.f_lasti and caught in _LOOKUP_ERRORS:
            yield from (each for each in instructions if entry.start <= each.offset < entry.end)


def tested_names(frame: FrameType) -> set[str]:
    """Return the attributes, strings and nonlocal variables that a frame has tested so far."""
    earlier = [each for each in _instructions(frame.f_code) if each.offset < frame.f_lasti]
    lines = {_line_of(each) for each in earlier if "_IF_" in each.opname}
    lines.update(map(_line_of, _lookups(frame)))
    loads = (each for each in earlier if each.opname in _NONLOCAL_LOADS and _line_of(each) in lines)
    return {each.argval for each in loads if isinstance(each.argval, str)}


def reused_containers(frame: FrameType) -> set[str]:
    """Return the names of the shared containers that a function uses repeatedly, so may change."""
    code, uses = frame.f_code, Counter[str]()
    value: object = None
    for each in _instructions(code):
        # Python combines two instructions for local variables.
        name = each.argval[-1] if each.opname.count("FAST") > 1 else each.argval
        if each.opname == "LOAD_ATTR":
            value = inspect.getattr_static(value, name, None)
        elif each.opname == "LOAD_GLOBAL":
            value = frame.f_globals.get(name)
        elif each.opname == "LOAD_DEREF" or "LOAD_FAST" in each.opname:
            value = frame.f_locals.get(name)
            if name not in code.co_freevars:
                continue
        else:
            value = None
        if issubclass(type(value), _MUTABLE):
            uses[name] += 1
    return {name for name, count in uses.items() if count > 1}


def is_memoized(frame: FrameType) -> bool:
    """Return whether a frame's function is wrapped by ``functools.cache`` or a similar cache."""
    caller = frame.f_back
    if caller is not None and caller.f_code.co_qualname == "cached_property.__get__":
        return True
    return any(_is_cache_of(each, frame.f_code) for each in _possible_wrappers(frame))


def _possible_wrappers(frame: FrameType) -> Iterator[object]:
    """Yield the objects through which a function may have been called; a cache has no frame."""
    first, *others = frame.f_code.co_qualname.split(".")
    definition = frame.f_globals.get(first)
    for name in others:
        definition = inspect.getattr_static(definition, name, None)
    yield definition
    yield inspect.getattr_static(frame.f_locals.get("self"), frame.f_code.co_name, None)
    if (caller := frame.f_back) is not None:
        yield from list(caller.f_locals.values())
        yield from map(caller.f_globals.get, caller.f_code.co_names)


def _is_cache_of(wrapper: Any, code: CodeType) -> bool:
    """Return whether an object is a cache around the function with this code."""
    # The lookup is static because an unknown object may be a lazy proxy.
    if type(wrapper) in (classmethod, staticmethod):
        wrapper = wrapper.__func__
    if inspect.getattr_static(wrapper, "cache_clear", None) is None:
        return False
    return getattr(inspect.unwrap(wrapper), "__code__", None) is code
