"""Skips the unchanged parts of a computation that is repeated after every change; pure.

A reconciler is simplest as one function of its whole state, but then each change costs as much as
the first computation.  With a ``Memo`` it stays such a function: it only names its parts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

# The arguments and the result of a call, by its function and the name of its part.
type _Calls = dict[tuple[object, Hashable], tuple[tuple[object, ...], Any]]


class Memo:
    """The results of this run and the previous one, which limits its size to that of two runs.

    Unlike ``functools.cache``, it does not hash the arguments.  It compares them, which takes no
    time if they are the same objects.  Neither arguments nor results may be modified afterwards.
    """

    def __init__(self) -> None:
        self._previous: _Calls = {}
        self._current: _Calls = {}

    def start_run(self) -> None:
        """Forget the results that the last run did not use."""
        self._previous, self._current = self._current, {}

    def call[*Arguments, Result](
        self, name: Hashable, function: Callable[[*Arguments], Result], *arguments: *Arguments
    ) -> Result:
        """Return ``function(*arguments)``, from the previous run if this part had equal ones."""
        key = function, name
        known = self._previous.get(key)
        if known is not None and known[0] == arguments:
            result: Result = known[1]
        else:
            result = function(*arguments)
        self._current[key] = arguments, result
        return result
