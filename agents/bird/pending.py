"""Holds accepted connections whose peer is not configured yet.

Two nodes learn of each other at different times, and a rejected neighbor would retry only after a
long delay.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import asyncio
    import logging
    from collections.abc import Callable

    from podwire.agents.bird.transport import TcpConnection

# A route reflector may have as many clients that all start together.
MAX_PENDING: Final = 1024
# How often the timeout is extended for an expected host.  On an overloaded machine, rejecting it
# would only add its retries to the load.
MAX_EXTENSIONS: Final = 11


class PendingConnections:
    """Accepted connections by the host address they came from, each for ``timeout_s``."""

    def __init__(
        self, timeout_s: float, log: logging.Logger, is_expected: Callable[[str], bool]
    ) -> None:
        self._is_expected = is_expected
        self._timeout_s = timeout_s
        self._log = log
        self._waiting: dict[TcpConnection, str] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def __contains__(self, tcp: TcpConnection) -> bool:
        return tcp in self._waiting

    @property
    def is_open(self) -> bool:
        """False where such connections are refused immediately, as BIRD does."""
        return self._timeout_s > 0

    def take(self, tcp: TcpConnection, host: str, loop: asyncio.AbstractEventLoop) -> None:
        """Keep a connection, unless there are too many."""
        if len(self._waiting) >= MAX_PENDING or tcp in self._waiting:
            return
        self._waiting[tcp] = host
        loop.call_later(self._timeout_s, self._expire, tcp, loop, MAX_EXTENSIONS)

    def _expire(self, tcp: TcpConnection, loop: asyncio.AbstractEventLoop, extensions: int) -> None:
        host = self._waiting.get(tcp)
        if host is None:
            return
        if extensions and self._is_expected(host):
            loop.call_later(self._timeout_s, self._expire, tcp, loop, extensions - 1)
        else:
            del self._waiting[tcp]
            self._log.info("Unexpected connect from unknown address %s", host)
            tcp.abort()

    def waiting(self) -> list[tuple[TcpConnection, str]]:
        """All pending connections."""
        return list(self._waiting.items())

    def release(self, tcp: TcpConnection) -> None:
        """Forget a connection."""
        self._waiting.pop(tcp, None)

    def release_all(self) -> list[TcpConnection]:
        """Forget and return all connections."""
        tcps = list(self._waiting)
        self._waiting.clear()
        return tcps
