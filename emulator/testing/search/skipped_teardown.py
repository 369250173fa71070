"""Lets a run of a search leave the pods and Services of ``serve`` and ``session`` in the cluster.

Their programs still shut down.  If the test waits for anything else afterwards, it could notice the
difference, and the run must be repeated with the teardown.
"""

from __future__ import annotations

import asyncio


class SkippedTeardown:
    """``begin`` and ``end`` enclose the exit of each block."""

    def __init__(self) -> None:
        self.is_allowed = self.has_skipped = self.is_noticed = self._is_exiting = False
        self._check: asyncio.Handle | None = None

    def begin(self) -> None:
        """Note that the test only exits another block, or ends."""
        self._is_exiting = True
        if self._check is not None:
            self._check.cancel()

    def skips(self) -> bool:
        """Return whether to omit a deletion."""
        is_skipped = self.is_allowed and self._is_exiting
        self.has_skipped |= is_skipped
        return is_skipped

    def end(self) -> None:
        """Note that the test continues."""
        self._is_exiting = False
        if self.has_skipped:
            self._check = asyncio.get_running_loop().call_soon(setattr, self, "is_noticed", True)
