"""Lets a run of a search leave the pods and Services of ``serve`` and ``session`` in the cluster.

Their programs still shut down.  If the test waits for anything else afterwards, it could notice the
difference, and the run must be repeated with the teardown.
"""

from __future__ import annotations

import asyncio


class SkippedTeardown:
    """Decides whether a deletion is skipped, and detects whether the test could notice that.

    ``begin`` and ``end`` enclose the exit of each ``async with`` block of the cluster.  ``end``
    schedules a callback, which runs only if the test yields to the event loop before the next
    ``begin``.  A test that merely leaves its blocks and makes assertions never does.
    """

    def __init__(self) -> None:
        # Whether this run may skip deletions, and whether it has.
        self.is_allowed = False
        self.has_skipped = False
        # Whether the test has waited for something after a skipped deletion.
        self.is_noticed = False
        self._is_exiting = False
        self._check: asyncio.Handle | None = None

    def begin(self) -> None:
        """Record that the test only exits another block, or ends."""
        self._is_exiting = True
        if self._check is not None:
            self._check.cancel()

    def skips(self) -> bool:
        """Return whether to omit a deletion."""
        if not (self.is_allowed and self._is_exiting):
            return False
        self.has_skipped = True
        return True

    def end(self) -> None:
        """Record that the test continues after a block."""
        self._is_exiting = False
        if self.has_skipped:
            self._check = asyncio.get_running_loop().call_soon(self._notice)

    def _notice(self) -> None:
        self.is_noticed = True
