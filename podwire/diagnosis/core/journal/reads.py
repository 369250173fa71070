"""Records which fields of an object a function reads.

A pure function gives the same result for every version of an object that has the same values in
those fields, so it need not be called for such a version.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.changes.differences import is_same

if TYPE_CHECKING:
    from collections.abc import Callable


def _reading_one(method: Callable[..., Any]) -> Any:
    def recording(self: _Watched, key: str, *default: object) -> Any:
        self.read_keys.add(key)
        return method(self, key, *default)

    return recording


def _reading_all(method: Callable[..., Any]) -> Any:
    def recording(self: _Watched, *others: object) -> Any:
        for each in (self, *others):
            if isinstance(each, _Watched):
                each.is_read_entirely = True
        return method(self, *others)

    return recording


class _Watched(dict[str, Any]):
    """A JSON object that remembers the keys that were looked up, including absent ones."""

    def __init__(self, fields: dict[str, Any]) -> None:
        super().__init__(fields)
        self.read_keys: set[str] = set()
        self.is_read_entirely = False

    def __bool__(self) -> bool:
        return super().__len__() > 0

    get = _reading_one(dict.get)
    __getitem__ = _reading_one(dict.__getitem__)
    __contains__ = _reading_one(dict.__contains__)
    keys = _reading_all(dict.keys)
    values = _reading_all(dict.values)
    items = _reading_all(dict.items)
    copy = _reading_all(dict.copy)
    __iter__ = _reading_all(dict.__iter__)
    __len__ = _reading_all(dict.__len__)
    __eq__ = _reading_all(dict.__eq__)
    __ne__ = _reading_all(dict.__ne__)
    __repr__ = _reading_all(dict.__repr__)


def watched(value: Any) -> Any:
    """Return a copy of a JSON value that records which of its fields are read."""
    if isinstance(value, dict):
        return _Watched({key: watched(field) for key, field in value.items()})
    return list(map(watched, value)) if isinstance(value, list) else value


def differs_where_read(copy: Any, other: Any) -> bool:
    """Return whether another value differs from a ``watched`` copy in a field that was read."""
    if isinstance(copy, list) and isinstance(other, list):
        return len(copy) != len(other) or any(map(differs_where_read, copy, other, strict=False))
    if not isinstance(copy, _Watched):
        return not is_same(copy, other)
    if not isinstance(other, dict) or bool(copy) != bool(other):
        return True
    keys = {*copy, *other} if copy.is_read_entirely else copy.read_keys
    return any(differs_where_read(copy.get(key), other.get(key)) for key in keys)
