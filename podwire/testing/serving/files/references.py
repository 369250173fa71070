"""Finds the objects that refer to a dead instance's files, with the garbage collector's help."""

from __future__ import annotations

import gc
import sys
import types
from typing import Any, Final

from podwire.testing.instances.errors import is_users

# How many references may lie between a file and its outermost wrapper.  Each costs a heap scan.
MAX_DEPTH: Final = 8
_RUNNING_CODE: Final = (
    types.FrameType,
    types.CoroutineType,
    types.GeneratorType,
    types.AsyncGeneratorType,
)


def wrappers_of(files: list[Any]) -> list[Any]:
    """Return the objects with a finalizer that hold one of the files, or another such object."""
    found: dict[int, Any] = {}
    level = files
    for _ in range(MAX_DEPTH):
        if not level:
            break
        holders = gc.get_referrers(*level)
        # A dictionary may hold the attributes of a wrapper.
        held = {id(each) for each in level if type(each) is not dict}
        level = []
        for holder in holders:
            if type(holder) is dict:
                if holder is not found and not held.isdisjoint(map(id, list(holder.values()))):
                    level.append(holder)
            elif _has_finalizer(holder) and id(holder) not in found:
                found[id(holder)] = holder
                level.append(holder)
    return list(found.values())


def _has_finalizer(holder: object) -> bool:
    return hasattr(type(holder), "__del__") and type(holder) not in _RUNNING_CODE


def reachable_from_modules() -> set[int]:
    """Return the IDs of the objects that modules refer to, except through suspended code."""
    seen = {id(sys.modules)}
    level: list[Any] = [sys.modules]
    while level:
        referents, level = gc.get_referents(*level), []
        for each in referents:
            if id(each) not in seen and type(each) not in _RUNNING_CODE:
                seen.add(id(each))
                level.append(each)
    return seen


def numbers_in_users_modules() -> set[int]:
    """Return the integers in the variables of the code under test, which may be descriptors."""
    numbers: set[int] = set()
    for module in list(sys.modules.values()):
        variables = vars(module) if issubclass(type(module), types.ModuleType) else {}
        if is_users(variables.get("__file__") or "<none>"):
            values = list(variables.values())
            values += gc.get_referents(*values)  # attributes and items
            numbers.update(each for each in values if type(each) is int)
    return numbers
