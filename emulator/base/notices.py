"""Logs events of a component for its user, with a limited number of lines per second.

All parts of a component (kubelet, BGP speaker, …) share one ``Notices``, so that the loss of a
server that all of them use is logged once.
"""

from __future__ import annotations

import asyncio
import logging
import math
from dataclasses import dataclass
from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.base.lapses import Lapses
from podwire.emulator.base.traceback_log import record_denial

# Lines per second for one kind of event: about as many as one can read.  In a cluster of 100 nodes
# each sees 99 others appear within a second or two, which would fill its log.
MAX_LINES_PER_S: Final = 5
_SECOND: Final = 1.0
# A client logs one denied request in this time.
DENIAL_INTERVAL_S: Final = 60.0
# A component's clients notice the replacement of etcd's data within this time of each other.
REPLACEMENT_INTERVAL_S: Final = 60.0
# Names of servers for ``Notices.server``.
API_SERVER: Final = "API server"
ETCD: Final = "etcd"


@dataclass(slots=True)
class _Burst:
    """Events of one kind within a second."""

    log: logging.Logger
    level: int
    count: int = 0
    last: object = ""


@dataclass(slots=True)
class _Replacements:
    """The replacements of etcd's data that a component has noticed."""

    count: int = 0
    # Until then, on the loop's clock, a report is about the last one.
    same_until: float = -math.inf


class Notices:
    """Limits and logs events; needs a running event loop."""

    __slots__ = ("_bursts", "_replacements", "_unreachable_since", "lapses", "logs_routine")

    def __init__(self, *, logs_routine: bool = True) -> None:
        """For ``logs_routine`` see ``RoleEnv.log_routine``."""
        self.logs_routine = logs_routine
        # On the loop's clock.
        self.lapses = Lapses()
        self._bursts: dict[str, _Burst] = {}
        # Unreachable server -> since when, on the loop's clock, and why.
        self._unreachable_since: dict[str, tuple[float, str]] = {}
        self._replacements = _Replacements()

    def log_event(
        self, log: logging.Logger, kind: str, what: object, level: int = logging.INFO
    ) -> None:
        """Log ``kind: what``; beyond MAX_LINES_PER_S of a kind only their number.

        ``what`` is formatted only if it is logged.
        """
        burst = self._bursts.get(kind)
        if burst is None:
            burst = self._bursts[kind] = _Burst(log, level)
            asyncio.get_running_loop().call_later(_SECOND, self._log_summary, kind)
        burst.count += 1
        if burst.count <= MAX_LINES_PER_S:
            log.log(level, "%s: %s", kind, what)
        else:
            burst.last = what

    def _log_summary(self, kind: str) -> None:
        burst = self._bursts.pop(kind)
        more = burst.count - MAX_LINES_PER_S
        if more == 1:
            burst.log.log(burst.level, "%s: %s", kind, burst.last)
        elif more > 1:
            burst.log.log(burst.level, "%s: %d more, most recent: %s", kind, more, burst.last)

    def outage(self, server: str) -> tuple[float, str] | None:
        """Return since when a server has not responded, on the loop's clock, and why; or None."""
        return self._unreachable_since.get(server)

    def server(self, log: logging.Logger, name: str) -> ServerNotices:
        """Return the notices of a server: clients report there whether it answers."""
        return ServerNotices(self._unreachable_since, self._replacements, self.lapses, log, name)


class ServerNotices:
    """Logs whether a server answers its clients; see ``Notices.server``."""

    __slots__ = (
        "_lapses",
        "_log",
        "_name",
        "_next_denial_at",
        "_replacements",
        "_unreachable_since",
    )

    def __init__(
        self,
        unreachable_since: dict[str, tuple[float, str]],
        replacements: _Replacements,
        lapses: Lapses,
        log: logging.Logger,
        name: str,
    ) -> None:
        self._lapses = lapses
        self._unreachable_since = unreachable_since
        self._replacements = replacements
        self._log = log
        self._name = name
        self._next_denial_at = -math.inf

    def unreachable(self, reason: str) -> None:
        """Report a failed connection or a timeout."""
        if self._name not in self._unreachable_since:
            now = asyncio.get_running_loop().time()
            self._unreachable_since[self._name] = now, reason
            if self._name == ETCD:
                self._replacements.same_until = -math.inf
            self._lapses.down("server", self._name, now, reason)
            self._log.warning("%s is not responding, retrying: %s", self._name, reason)

    @property
    def replacements(self) -> int:
        """How often any client of this component has noticed that etcd's data was replaced."""
        return self._replacements.count

    def replaced(self, reason: str) -> None:
        """Report that etcd has other data than a client has seen."""
        now = asyncio.get_running_loop().time()
        if now >= self._replacements.same_until:
            self._replacements.count += 1
            self._replacements.same_until = now + REPLACEMENT_INTERVAL_S
            self._log.warning(
                "etcd's data was replaced, as by a restored backup (%s); reading everything again",
                reason,
            )

    def denied(self, message: str) -> None:
        """Report that the client lacks a permission, so that no caller can retry it silently."""
        record_denial(message)
        now = asyncio.get_running_loop().time()
        if now >= self._next_denial_at:
            self._next_denial_at = now + DENIAL_INTERVAL_S
            self._log.warning("%s denied a request: %s", self._name, message)

    def answered(self) -> None:
        """Report a response; call it for each one."""
        if self._unreachable_since:
            outage = self._unreachable_since.pop(self._name, None)
            if outage is not None:
                now = asyncio.get_running_loop().time()
                self._lapses.up("server", self._name, now)
                took_s = now - outage[0]
                self._log.info("%s is responding again after %s", self._name, format_time(took_s))


def level_of(error: BaseException, level: int = logging.WARNING) -> int:
    """Return ``level`` for an error that is retried, DEBUG if its client has logged it already.

    Such a client sets ``logged`` on its errors, which may be the cause of this one.
    """
    cause: BaseException | None = error
    while cause is not None:
        if getattr(cause, "logged", False):
            return logging.DEBUG
        cause = cause.__cause__
    return level


def reason_of(error: OSError) -> str:
    """Return the system's text for a connection error; asyncio's repeats the address."""
    is_asyncios = (error.strerror or "").startswith("Connect call failed")
    if linux.errno_of(error) and (is_asyncios or isinstance(error, ConnectionError)):
        return linux.reason(error)
    return error.strerror or str(error) or type(error).__name__


def format_time(seconds: float) -> str:
    """Return a duration like ``0.4 s``, ``12 s``, ``3 min 5 s``, ``2 h 10 min``."""
    if seconds < 10:
        return f"{seconds:.1f} s"
    minutes, rest = divmod(round(seconds), 60)
    if minutes < 1:
        return f"{rest} s"
    hours, minutes = divmod(minutes, 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min {rest} s"
