"""Reads from a running function's bytecode whether it runs only once, or handles an exception.

The source is of no use, because a script on standard input has none.  The results are estimates.
"""

from __future__ import annotations

import dis
import functools
import inspect
import threading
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
# The context managers that swallow exceptions.
_SWALLOWING: Final = frozenset({"suppress", "raises"})
_EXITS: Final = ("exit", "SystemExit")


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


def names_in_conditions(frame: FrameType) -> set[str]:
    """Return the attributes, strings and nonlocal variables that a frame has tested so far."""
    earlier = [each for each in _instructions(frame.f_code) if each.offset < frame.f_lasti]
    lines = {_line_of(each) for each in earlier if "_IF_" in each.opname}
    loads = (each for each in earlier if each.opname in _NONLOCAL_LOADS and _line_of(each) in lines)
    return {each.argval for each in loads if isinstance(each.argval, str)}


def has_tested_container(frame: FrameType) -> bool:
    """Return whether a frame has tested a shared container that it also uses elsewhere."""
    code = frame.f_code
    for name in names_in_conditions(frame):
        variables = frame.f_locals if name in code.co_freevars else frame.f_globals
        lines = {_line_of(each) for each in _instructions(code) if each.argval == name}
        if issubclass(type(variables.get(name)), _MUTABLE) and len(lines) > 1:
            return True
    return False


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
    """Use no attribute of an unknown object, which may be a lazy proxy."""
    if type(wrapper) in (classmethod, staticmethod):
        wrapper = wrapper.__func__
    if inspect.getattr_static(wrapper, "cache_clear", None) is None:
        return False
    return getattr(inspect.unwrap(wrapper), "__code__", None) is code


def may_handle_exception(frame: FrameType) -> bool:
    """Return whether a frame may continue if its current call raises an exception."""
    code, offset = frame.f_code, frame.f_lasti
    bytecode: Any = dis.Bytecode(code)
    entries = bytecode.exception_entries
    for _ in entries:  # from the innermost handler outwards
        entry = next((each for each in entries if each.start <= offset < each.end), None)
        if entry is None:
            break
        offset = entry.target
        if _may_continue(code, [each for each in _instructions(code) if each.offset >= offset]):
            return True
    return False


def _may_continue(code: CodeType, handler: list[dis.Instruction]) -> bool:
    """Return False if a handler only cleans up, or always exits or raises."""
    if handler[0].opname != "PUSH_EXC_INFO":  # the interpreter's own cleanup
        return False
    if handler[1].opname == "WITH_EXCEPT_START":
        return not _SWALLOWING.isdisjoint(code.co_names)
    by_offset = {each.offset: each.opname for each in handler}
    for each in handler:
        if each.opname in ("RAISE_VARARGS", "RERAISE") or each.argval in _EXITS:
            return False
        # The only ``except`` clause jumps to RERAISE if it does not match.
        is_branch = "JUMP" in each.opname and by_offset.get(each.argval) != "RERAISE"
        if is_branch or each.opname == "POP_EXCEPT":
            break
    return True
