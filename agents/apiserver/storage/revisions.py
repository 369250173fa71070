"""Lets requests wait until the etcd watch has reached a revision.

On a busy server nearly every request briefly waits for the last write, so all share one timer.
"""

from __future__ import annotations

import asyncio


class Revisions:
    """Who waits for which revision."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        # Until when each waits; the first one's time ends first.
        self._waiting: dict[asyncio.Future[bool], tuple[int, float]] = {}
        self._timer: asyncio.TimerHandle | None = None

    async def wait(self, revision: int) -> bool:
        """Return whether ``reached`` reports the revision in time."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[bool] = loop.create_future()
        until = loop.time() + self._timeout_s
        self._waiting[future] = (revision, until)
        if self._timer is None:
            self._timer = loop.call_at(until, self._expire)
        try:
            return await future
        finally:
            del self._waiting[future]

    def reached(self, revision: int) -> None:
        """Wake all who wait for this revision or an earlier one."""
        for future, (wanted, _) in self._waiting.items():
            if revision >= wanted and not future.done():
                future.set_result(True)

    def _expire(self) -> None:
        """Wake the waiters whose time is over, and set a timer for the next one."""
        loop, self._timer = asyncio.get_running_loop(), None
        for future, (_, until) in self._waiting.items():
            if until > loop.time():
                self._timer = loop.call_at(until, self._expire)
                return
            if not future.done():
                future.set_result(False)
