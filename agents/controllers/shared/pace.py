"""Rate-limits the reconciles of objects whose many dependents change in quick succession.

A reconcile examines all pods of a workload or Service, and writes their aggregate state.  In a
rollout of 1,000 pods that would happen for nearly every pod.  So an object *rests* after each
reconcile, for a time that grows with the number of its dependents (``others``).
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

# An object with up to this many dependents is reconciled immediately.
FEW: Final = 20
# The rest per dependent.  It is many times the cost of examining one, because the resulting write
# goes to every node.
REST_EACH_S: Final = 0.001
# A rest is at least this multiple of the reconcile's duration, which reflects the host's load.
REST_FACTOR: Final = 4.0
# Upstream's controllers wait longer, as clients may send 20 to 50 requests a second.
MAX_REST_S: Final = 2.0


class Pace:
    """Computes how long an object must wait; the first change after an idle period has no delay."""

    def __init__(self, now: Callable[[], float], each_s: float = REST_EACH_S) -> None:
        """``now`` gives seconds; ``each_s`` is the rest per dependent."""
        self._now = now
        self._each_s = each_s
        # By key: the end of the full rest, and of the shorter rest of a settled object.
        self._until: dict[str, tuple[float, float]] = {}

    def wait_s(self, key: str, is_settled: Callable[[], bool] = lambda: False) -> float | None:
        """Seconds until the object may be reconciled again, None for now.

        An object that ``is_settled`` rests only as long as the host's load requires.  It has no
        further change to wait for: its dependents are up to date, or only it can change them.
        """
        until = self._until.get(key)
        if until is None:
            return None
        now = self._now()
        left_s = until[0] - now
        if left_s > 0 and is_settled():
            left_s = until[1] - now
        if left_s > 0:
            return left_s
        del self._until[key]
        return None

    @contextlib.contextmanager
    def resting_after(self, key: str, others: int) -> Iterator[None]:
        """Time the reconcile of an object with ``others`` dependents, and then start its rest."""
        began = self._now()
        try:
            yield
        finally:
            if others > FEW:
                ended = self._now()
                least_s = min(REST_FACTOR * (ended - began), MAX_REST_S)
                rest_s = min(others * self._each_s, MAX_REST_S)
                self._until[key] = ended + max(rest_s, least_s), ended + least_s
