"""Sets the garbage collector's thresholds while a process runs clusters in virtual time.

A cluster is up to millions of objects that live as long as it does, and it leaves few cycles.
With the default thresholds, Python scans each of them about seven times while the cluster starts,
and a single scan of all takes 5 to 7 % of that time.  Therefore:

- Once a simulated loop has a large cluster, the collector runs less often.  With a small one that
  gains little, and the user's cycles would keep their descriptors and memory for longer.
- While a cluster starts, it does not run.  The objects of a large start then move to the oldest
  generation without a scan.
- Python's rule for full collections does not count those objects, so the next start begins with a
  collection, which frees an earlier cluster.
- Podwire's large imports are treated like a large start, except that their objects are never freed.

The process is the user's.  Only Python's default thresholds are replaced, and they are restored
when the last loop closes.  A collector that the user disabled, tuned or froze stays as it is.
"""

from __future__ import annotations

import contextlib
import gc
import sys
import threading
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.cpython.tuning import is_enabled

if TYPE_CHECKING:
    from collections.abc import Iterator

# The first value counts new objects that were not freed; the others count collections.
Thresholds = tuple[int, int, int]

# Python's thresholds.
DEFAULT: Final = (2000, 10, 10)
# Young cycles are freed after about 4 MB of new objects, and old ones after about 200 MB.
RUNNING: Final = (20_000, 10, 3)
# The smallest cluster that gets these thresholds.
LARGE_CLUSTER_NODES: Final = 20
# A limit for a start that goes wrong: more objects than a cluster of 1,000 nodes has.
STARTING: Final = (10_000_000, 10, 3)
# A start with fewer objects, about 20 nodes, is scanned as usual: that costs less than the full
# collection before the next one.
LARGE_START_OBJECTS: Final = 100_000


class Collector:
    """The process's collector, shared by the loops of all threads."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # a finalizer may close a loop
        self._requests: list[Thresholds] = []
        # What this object has set, or None if the thresholds are Python's or the user's.
        self._applied: Thresholds | None = None
        self._has_unscanned_objects = False

    def request(self, thresholds: Thresholds) -> None:
        """Use at least these thresholds until ``release``."""
        with self._lock:
            self._requests.append(thresholds)
            self._apply()

    def release(self, thresholds: Thresholds) -> None:
        """Withdraw a request."""
        with self._lock:
            self._requests.remove(thresholds)
            self._apply()

    @contextlib.contextmanager
    def starting_cluster(self) -> Iterator[None]:
        """Suspend collections during a block whose objects are nearly all long-lived."""
        self.request(STARTING)
        try:
            if self._has_unscanned_objects and self._is_in_control():
                self._has_unscanned_objects = False
                gc.collect()
            yield
        finally:
            if self._is_in_control() and gc.get_count()[0] >= LARGE_START_OBJECTS:
                self._has_unscanned_objects |= _move_to_oldest_generation()
            self.release(STARTING)

    @contextlib.contextmanager
    def importing(self, module: str) -> Iterator[None]:
        """Keep the objects of a large import from being scanned, unless ``module`` is loaded."""
        if module in sys.modules:
            yield
            return
        self.request(STARTING)
        try:
            if self._is_in_control():
                gc.collect(1)  # the user's young garbage must not move with them
            yield
        finally:
            if self._is_in_control():
                _move_to_oldest_generation()
            self.release(STARTING)

    def _is_in_control(self) -> bool:
        return gc.isenabled() and gc.get_threshold() == self._applied

    def _apply(self) -> None:
        current = gc.get_threshold()
        if current != self._applied:
            if self._applied is not None and current[1:] == self._applied[1:]:
                # The user has set only the first threshold.
                gc.set_threshold(current[0], *DEFAULT[1:])
            self._applied = None
            if current != DEFAULT or not gc.isenabled() or not is_enabled():
                return
        self._applied = max(self._requests, default=None)
        gc.set_threshold(*(self._applied or DEFAULT))


def _move_to_oldest_generation() -> bool:
    """Move all objects without a scan, and return whether that was possible."""
    if gc.get_freeze_count():
        return False  # ``unfreeze`` would also release the objects that the user froze
    gc.freeze()
    gc.unfreeze()
    return True


COLLECTOR: Final = Collector()
