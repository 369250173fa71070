"""``@value_class``: an immutable dataclass that is cheap to define and to instantiate.

``@dataclass(frozen=True, slots=True)`` compiles six methods whenever its module is imported, which
adds up to a tenth of a cluster's start.  A value class has only its ``__init__`` compiled, and is
compared, hashed and printed in the same way.

Assignments to its fields are rejected by mypy, but not at run time.  Classes of the public API
therefore stay frozen dataclasses, as do those that mypyc compiles.
"""

from __future__ import annotations

from dataclasses import dataclass, field, fields
from operator import attrgetter
from reprlib import recursive_repr
from typing import TYPE_CHECKING, Any, dataclass_transform

if TYPE_CHECKING:
    from collections.abc import Callable


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def value_class[T](cls: type[T]) -> type[T]:
    """Return a dataclass with slots; methods that the class defines itself are kept."""
    # The browser has no docstrings, and ``dataclass`` is slow to derive one from the signature.
    cls.__doc__ = cls.__doc__ or cls.__name__
    created: Any = dataclass(slots=True, eq=False, repr=False)(cls)
    compared = [each for each in fields(created) if each.compare]
    compared_values = _tuple_getter([each.name for each in compared])
    hashed_values = _tuple_getter([each.name for each in compared if each.hash is not False])

    def equals(self: object, other: object) -> Any:
        if other.__class__ is self.__class__:
            return compared_values(self) == compared_values(other)
        return NotImplemented

    def hash_of(self: object) -> int:
        return hash(hashed_values(self))

    for name, method in (("__eq__", equals), ("__hash__", hash_of), ("__repr__", _represent)):
        if vars(created).get(name) is None:
            setattr(created, name, method)
    result: type[T] = created
    return result


def _tuple_getter(names: list[str]) -> Callable[[object], tuple[object, ...]]:
    """Like ``attrgetter``, which returns a tuple only for two or more names."""
    if not names:
        return lambda _: ()
    getter: Callable[[object], Any] = attrgetter(*names)
    return getter if len(names) > 1 else lambda value: (getter(value),)


@recursive_repr()
def _represent(self: Any) -> str:
    shown = (f"{each.name}={getattr(self, each.name)!r}" for each in fields(self) if each.repr)
    return f"{type(self).__qualname__}({', '.join(shown)})"
