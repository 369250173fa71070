"""Sorts items into groups; both the groups and their items keep their order."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable


def by_key[K, V](pairs: Iterable[tuple[K, V]]) -> dict[K, list[V]]:
    """Return the values of each key."""
    groups: dict[K, list[V]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups


def partition[T](items: Iterable[T], condition: Callable[[T], object]) -> tuple[list[T], list[T]]:
    """Return the items that meet a condition, and the others."""
    groups = by_key((bool(condition(item)), item) for item in items)
    return groups.get(True, []), groups.get(False, [])
