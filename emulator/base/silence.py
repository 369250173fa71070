"""Logs which timer is running when a peer misses its heartbeats, and what its expiry will do."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Iterable

# In a partition of a large cluster, the other silent peers get one line together.
MAX_NAMED: Final = 5
# Peers that become overdue within this time are found by one check.
MIN_CHECK_INTERVAL_S: Final = 1.0


class Countdown(NamedTuple):
    """A timer that each message of a peer restarts; instants are monotonic seconds."""

    peer: str
    # From this time on, a heartbeat is missing.
    overdue_at: float
    expires_at: float


class Pausable(Protocol):
    """A daemon's gate."""

    is_open: bool


def format_left(seconds: float) -> str:
    """Return the time left of a timer, in seconds as it is configured."""
    return f"{seconds:.1f} s" if seconds < 10 else f"{seconds:.0f} s"


class SilenceLog:
    """Logs each silent peer once."""

    def __init__(
        self,
        log: logging.Logger,
        timer: str,
        effect: str,
        on_named: Callable[[str], object] = lambda peer: None,
    ) -> None:
        """``timer`` is the timer's name, and ``effect`` what happens when it expires."""
        self._on_named = on_named
        self._log = log
        self._timer = timer
        self._effect = effect
        self._silent: set[str] = set()
        self._named = 0

    def check(self, countdowns: Iterable[Countdown], now: float) -> float | None:
        """Log the peers that have become silent; return the seconds until the next check."""
        silent: set[str] = set()
        next_at = None
        for peer, overdue_at, expires_at in countdowns:
            at = overdue_at
            if overdue_at <= now:
                silent.add(peer)
                # It may respond again, and fall silent once more.
                at = now + expires_at - overdue_at
                if peer not in self._silent and now < expires_at:
                    self._report(peer, expires_at - now)
            next_at = at if next_at is None else min(at, next_at)
        self._silent = silent
        if not silent:
            self._named = 0
        return None if next_at is None else max(next_at - now, MIN_CHECK_INTERVAL_S)

    def _report(self, peer: str, left_s: float) -> None:
        self._named += 1
        if self._named <= MAX_NAMED:
            left = format_left(left_s)
            self._log.info(
                "%s silent; %s expires in %s, then %s", peer, self._timer, left, self._effect
            )
            self._on_named(peer)
        elif self._named == MAX_NAMED + 1:
            self._log.info("more peers are silent; the %s of each is running", self._timer)


class SilenceWatch:
    """Checks the peers when the first could be overdue: less than once per heartbeat interval."""

    def __init__(
        self, log: SilenceLog, countdowns: Callable[[], Iterable[Countdown]], gate: Pausable
    ) -> None:
        """``countdowns`` uses the event loop's clock; ``gate`` is the daemon's."""
        self._gate = gate
        self._log = log
        self._countdowns = countdowns
        self._timer: asyncio.TimerHandle | None = None

    def peer_added(self) -> None:
        """Check soon, because the new peer's timer may be the shortest."""
        loop = asyncio.get_running_loop()
        if self._timer is None or self._timer.when() > loop.time() + MIN_CHECK_INTERVAL_S:
            self._check_in(MIN_CHECK_INTERVAL_S)

    def close(self) -> None:
        """Stop checking until the next peer is added."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _check_in(self, wait_s: float) -> None:
        self.close()
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(wait_s, self._check, loop.time() + wait_s)

    def _check(self, due_at: float) -> None:
        self._timer = None
        now = asyncio.get_running_loop().time()
        if now - due_at > MIN_CHECK_INTERVAL_S or not self._gate.is_open:
            # This daemon was suspended, and has yet to read its peers' messages.
            self._check_in(MIN_CHECK_INTERVAL_S)
        elif (wait_s := self._log.check(self._countdowns(), now)) is not None:
            self._check_in(wait_s)
