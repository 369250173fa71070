"""Lets the nodes of one process share their immutable records of each other.

Every node keeps a few records of every other node, such as a route and a lease, and most nodes have
equal ones.  In virtual time, a function marked ``@shared`` therefore returns the same object to all
nodes that call it with equal arguments.  A node changes its state by replacing a record in its
separate table, so no other node sees the change.

A node with its own process has nothing to share, and would only pay for the remembered arguments.
So results are remembered only while a simulated loop is open.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final, cast

if TYPE_CHECKING:
    from collections.abc import Callable


# The results that each function remembers: several for each of the 1,000 nodes that a process can
# have.  A result that is forgotten is computed again, and only shared by fewer nodes.
MAX_SHARED: Final = 8192
# The same for results with all nodes.  Few clusters start at the same time.
MAX_SHARED_BY_CLUSTER: Final = 2

_users: Final[list[None]] = []
_clear_functions: Final[list[Callable[[], None]]] = []


def shared[F: "Callable[..., Any]"](function: F) -> F:
    """Share the results of a pure function; its positional arguments and results are immutable."""
    return _remembered(function, MAX_SHARED)


def shared_by_cluster[F: "Callable[..., Any]"](function: F) -> F:
    """Like ``shared``, for a function with one large result for a whole cluster."""
    return _remembered(function, MAX_SHARED_BY_CLUSTER)


def _remembered[F: "Callable[..., Any]"](function: F, limit: int) -> F:
    remembering = functools.lru_cache(limit)(function)
    _clear_functions.append(remembering.cache_clear)

    @functools.wraps(function)
    def call(*arguments: Any) -> Any:
        return remembering(*arguments) if _users else function(*arguments)

    return cast("F", call)


def start_sharing() -> None:
    """Remember results until a matching call of ``stop_sharing``."""
    _users.append(None)


def stop_sharing() -> None:
    """End one ``start_sharing``; the last one frees all results."""
    _users.pop()
    if not _users:
        for clear in _clear_functions:
            clear()
