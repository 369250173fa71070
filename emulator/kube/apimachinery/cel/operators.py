"""The operators: field selection, indexing, arithmetic and comparison."""

from __future__ import annotations

import operator
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.cel.check import unescaped
from podwire.emulator.kube.apimachinery.cel.standard import MAX_TEXT
from podwire.emulator.kube.apimachinery.cel.values import (
    NOTHING,
    CelError,
    Duration,
    Optional,
    Timestamp,
    TooMuchWorkError,
    Uint,
    equal,
    is_int64,
    is_uint64,
    type_name,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.cel.program import Budget

_OVERFLOW: Final = "integer overflow"
NO_OVERLOAD: Final = "no such overload"
_COMPARISONS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "_<_": operator.lt, "_<=_": operator.le, "_>_": operator.gt, "_>=_": operator.ge,
}  # fmt: skip


def truth(value: Any) -> bool:
    """A value that has to be a bool."""
    if type(value) is not bool:
        raise CelError(NO_OVERLOAD)
    return value


def has(holder: Any, field: str) -> bool:
    """``has(holder.field)``."""
    if type(holder) is Optional:
        return holder.is_there and has(holder.value, field)
    if type(holder) is not dict:
        if (found := getattr(holder, "cel_has", None)) is None:
            raise CelError(NO_OVERLOAD)
        return bool(found(field))
    return field in holder or ("__" in field and unescaped(field) in holder)


def member(holder: Any, field: str) -> Any:
    """``holder.field``."""
    if type(holder) is dict:
        if field in holder:
            return holder[field]
        if "__" in field and (name := unescaped(field)) in holder:
            return holder[name]
        raise CelError(f"no such key: {field}")
    if type(holder) is Optional:
        if not has(holder, field):
            return NOTHING
        return Optional(True, member(holder.value, field))
    get = getattr(holder, "cel_member", None)
    if get is None:
        raise CelError(NO_OVERLOAD)
    return get(field)


def _index(holder: Any, index: Any) -> Any:
    if type(holder) is list:
        if type(index) is float and index.is_integer():
            index = int(index)
        if type(index) not in (int, Uint):
            raise CelError(f"unsupported index type '{type_name(index)}' in list")
        if not 0 <= index < len(holder):
            raise CelError(f"index out of bounds: {index}")
        return holder[index]
    if type(holder) is dict:
        if not _is_key(holder, index):
            raise CelError(f"no such key: {index}")
        return holder[index]
    if type(holder) is Optional:
        return optional_index(holder, index)
    raise CelError(NO_OVERLOAD)


def _is_key(holder: dict[Any, Any], key: Any) -> bool:
    """Python takes True for 1."""
    if type(key) in (list, dict):
        return False
    return key in holder and (type(key) is not bool or any(each is key for each in holder))


def optional_index(holder: Any, index: Any) -> Optional:
    """``holder[?index]``."""
    if type(holder) is Optional:
        if not holder.is_there:
            return NOTHING
        holder = holder.value
    try:
        return Optional(True, _index(holder, index))
    except CelError as error:
        if str(error).startswith(("index out", "no such key")):
            return NOTHING
        raise


def _number(kind: type, value: Any) -> Any:
    if kind is float:
        return value
    if not (is_uint64 if kind is Uint else is_int64)(value):
        raise CelError(_OVERFLOW if kind is not Uint else "unsigned integer overflow")
    return kind(value)


def _add(a: Any, b: Any, budget: Budget) -> Any:
    kind, other = type(a), type(b)
    if kind is other:
        if kind in (int, Uint, float, Duration):
            return _number(kind, a + b)
        if kind in (str, bytes, list):
            budget.take((len(a) + len(b)) // 10)
            if len(a) + len(b) > MAX_TEXT:
                raise TooMuchWorkError
            return a + b
    if {kind, other} == {Timestamp, Duration}:
        return Timestamp(int(a) + int(b))
    raise CelError(NO_OVERLOAD)


def _subtract(a: Any, b: Any, _: Budget) -> Any:
    kind, other = type(a), type(b)
    if kind is other and kind in (int, Uint, float, Duration):
        return _number(kind, a - b)
    if kind is Timestamp and other in (Timestamp, Duration):
        return (Duration if other is Timestamp else Timestamp)(int(a) - int(b))
    raise CelError(NO_OVERLOAD)


def _multiply(a: Any, b: Any, _: Budget) -> Any:
    if type(a) is type(b) and type(a) in (int, Uint, float):
        return _number(type(a), a * b)
    raise CelError(NO_OVERLOAD)


def _divide(a: Any, b: Any, _: Budget) -> Any:
    if type(a) is not type(b) or type(a) not in (int, Uint, float):
        raise CelError(NO_OVERLOAD)
    if type(a) is float:
        if b == 0:
            return float("nan") if a == 0 else float("inf") if a > 0 else float("-inf")
        return a / b
    if b == 0:
        raise CelError("division by zero")
    whole = abs(a) // abs(b)
    return _number(type(a), whole if (a < 0) == (b < 0) else -whole)


def _rest(a: Any, b: Any, _: Budget) -> Any:
    if type(a) is not type(b) or type(a) not in (int, Uint):
        raise CelError(NO_OVERLOAD)
    if b == 0:
        raise CelError("modulus by zero")
    whole = abs(a) % abs(b)
    return _number(type(a), -whole if a < 0 else whole)


def _compared(name: str) -> Callable[[Any, Any, Budget], bool]:
    compare = _COMPARISONS[name]
    numbers = (int, Uint, float)
    others = (str, bytes, bool, Duration, Timestamp)

    def run(a: Any, b: Any, _: Budget) -> bool:
        if (type(a) in numbers and type(b) in numbers) or (
            type(a) is type(b) and type(a) in others
        ):
            return compare(a, b)
        raise CelError(NO_OVERLOAD)

    return run


def charge(value: Any, budget: Budget) -> int:
    """Take as many steps as a value has parts, and return them.

    The same part can occur in many places, so a value can be larger than the work that made it.
    """
    if type(value) not in (list, dict):
        return 1
    steps = 1 + len(value) // 10
    budget.take(steps)
    for each in value if type(value) is list else value.values():
        if type(each) in (list, dict):
            steps += charge(each, budget)
    return steps


def _in(value: Any, holder: Any, budget: Budget) -> bool:
    if type(holder) is list:
        budget.take(len(holder) // 10)
        return any(_equal(each, value, budget) for each in holder)
    if type(holder) is dict:
        return _is_key(holder, value)
    raise CelError(NO_OVERLOAD)


def _equal(a: Any, b: Any, budget: Budget) -> bool:
    if type(a) is str:
        budget.take(len(a) // 10)
    elif type(a) in (list, dict) and type(a) is type(b) and len(a) == len(b):
        charge(a, budget)
    return equal(a, b)


BINARY: Final[dict[str, Callable[[Any, Any, Budget], Any]]] = {
    "_==_": _equal,
    "_!=_": lambda a, b, budget: not _equal(a, b, budget),
    "_+_": _add,
    "_-_": _subtract,
    "_*_": _multiply,
    "_/_": _divide,
    "_%_": _rest,
    "_in_": _in,
    "_[_]": lambda holder, index, _: _index(holder, index),
    **{name: _compared(name) for name in _COMPARISONS},
}


def _negated(value: Any) -> Any:
    if type(value) not in (int, float):
        raise CelError(NO_OVERLOAD)
    return _number(type(value), -value)


UNARY: Final[dict[str, Callable[[Any], Any]]] = {
    "!_": lambda value: not truth(value),
    "-_": _negated,
}
