"""Notices changes of the dicts, lists and sets in the variables of modules, at a bounded cost."""

from __future__ import annotations

import itertools
import operator
from collections import Counter, OrderedDict, defaultdict, deque
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping

# A check runs at each switch between pods, and takes about 30 ns for each container and each item.
# State usually begins empty, so the smallest containers are preferred.
MAX_CONTAINERS: Final = 1000
# Of the containers that exceed this total, only the length is compared.
MAX_ITEMS: Final = 1000
_DICTS: Final = (dict, defaultdict, OrderedDict, Counter)
# By identity, because a user's metaclass may define ``__eq__``.
_PLAIN: Final = frozenset(map(id, (*_DICTS, list, set)))


class Variable(NamedTuple):
    """A module's variable, and its value or a container that is nested in it."""

    module: str
    name: str
    container: Collection[Any]


def containers_in(modules: Mapping[str, Mapping[str, Any]]) -> list[Variable]:
    """Return the containers to watch; one that several modules have appears for each of them."""
    found = [
        Variable(module, name, value)
        for module, variables in modules.items()
        for name, value in list(variables.items())
        if id(type(value)) in _PLAIN and not str(name).startswith("__")
    ]
    found.sort(key=lambda each: len(each.container))
    waiting, remaining = deque(found[:MAX_CONTAINERS]), MAX_ITEMS
    watched: list[Variable] = []
    while waiting and len(watched) < MAX_CONTAINERS:
        watched.append(variable := waiting.popleft())
        if len(variable.container) <= remaining:
            remaining -= len(variable.container)
            items = _items_of(_views(variable.container))
            waiting += [
                variable._replace(container=each) for each in items if id(type(each)) in _PLAIN
            ]
    return watched


class Snapshot:
    """The lengths and the items of some containers.  Comparing them runs none of the user's code.

    Other threads may change the containers, so each pass over them is one call of a built-in.
    """

    def __init__(self, variables: list[Variable]) -> None:
        self.variables = variables
        self._containers = [each.container for each in variables]
        self._lengths = list(map(len, self._containers))
        self._views_by_container: list[list[Iterable[Any]]] = []
        remaining = MAX_ITEMS
        for container, length in zip(self._containers, self._lengths, strict=True):
            is_compared = 0 < length <= remaining
            remaining -= length if is_compared else 0
            self._views_by_container.append(_views(container) if is_compared else [])
        self._items_by_container = list(map(_items_of, self._views_by_container))
        self._views = list(itertools.chain.from_iterable(self._views_by_container))
        self._items = _items_of(self._items_by_container)

    def changed(self) -> list[Variable]:
        """Return the variables whose containers differ from the snapshot."""
        lengths = list(map(len, self._containers))
        if lengths == self._lengths and _are_same(self._views, self._items):
            return []
        return [
            variable
            for index, variable in enumerate(self.variables)
            if lengths[index] != self._lengths[index]
            or not _are_same(self._views_by_container[index], self._items_by_container[index])
        ]


def _views(container: Any) -> list[Iterable[Any]]:
    if isinstance(container, dict):
        return [dict.keys(container), dict.values(container)]
    return [container]


def _items_of(views: Iterable[Iterable[Any]]) -> list[Any]:
    return list(itertools.chain.from_iterable(views))


def _are_same(views: Iterable[Iterable[Any]], items: list[Any]) -> bool:
    current: Iterator[Any] = itertools.chain.from_iterable(views)
    return all(map(operator.is_, current, items, strict=False))
