"""The table of functions by name, and the signatures of operators."""

from __future__ import annotations

import functools
from typing import Any, Final

from podwire.emulator.kube.apimachinery.cel import authorization, kubernetes, standard, structs
from podwire.emulator.kube.apimachinery.cel.types import BOOL, DYN, Overload, Type

_NUMBERS: Final = ("int", "uint", "double")
_TIMES: Final = ("google.protobuf.Duration", "google.protobuf.Timestamp")
_ORDERED: Final = (*_NUMBERS, *_TIMES, "bool", "string", "bytes")


@functools.cache
def functions() -> dict[str, tuple[Overload, ...]]:
    """All functions, made when the first expression is compiled."""
    found: dict[str, list[Overload]] = {}
    for module in (standard, kubernetes, authorization, structs):
        for each in module.overloads():
            found.setdefault(each.name, []).append(each)
    return {name: tuple(overloads) for name, overloads in found.items()}


def _none(*_: Any) -> None:
    """Operators are evaluated by program.py."""


@functools.cache
def operators() -> dict[str, tuple[Overload, ...]]:
    """The types that operators take."""
    found: dict[str, list[Overload]] = {}

    def add(name: str, *types: str | Type) -> None:
        *params, result = (each if isinstance(each, Type) else Type(each) for each in types)
        found.setdefault(name, []).append(Overload(name, False, tuple(params), result, _none))

    duration, time = _TIMES
    some, list_, map_ = Type("A"), Type("list", (Type("A"),)), Type("map", (Type("A"), DYN))
    for each in (*_NUMBERS, "string", "bytes", duration, list_):
        add("_+_", each, each, each)
    add("_+_", time, duration, time)
    add("_+_", duration, time, time)
    for each in (*_NUMBERS, duration):
        add("_-_", each, each, each)
    add("_-_", time, time, duration)
    add("_-_", time, duration, time)
    for each in _NUMBERS:
        add("_*_", each, each, each)
        add("_/_", each, each, each)
    for each in _NUMBERS[:2]:
        add("_%_", each, each, each)
    for each in ("int", "double"):
        add("-_", each, each)
    add("!_", BOOL, BOOL)
    for name in ("_&&_", "_||_"):
        add(name, BOOL, BOOL, BOOL)
    for name in ("_==_", "_!=_"):
        add(name, some, some, BOOL)
    for name in ("_<_", "_<=_", "_>_", "_>=_"):
        for each in _ORDERED:
            add(name, each, each, BOOL)
        for each in _NUMBERS:
            for other in _NUMBERS:
                if each != other:
                    add(name, each, other, BOOL)
    add("_in_", some, list_, BOOL)
    add("_in_", some, map_, BOOL)
    add("_?_:_", BOOL, some, some, some)
    add("_[_]", list_, "int", some)
    add("_[_]", Type("map", (DYN, some)), DYN, some)
    return {name: tuple(overloads) for name, overloads in found.items()}
