"""The outcome of a request: a response, or a request to an upstream server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.nginx.core.upstream import Peer, Upstream

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.base.http_forwarding import Forwarding

# The status that closes the connection without an answer.
NO_ANSWER: Final = 444
Headers = tuple[tuple[str, str], ...]


class FilePart(NamedTuple):
    """A body that is a file, or the part from ``begin`` to before ``end``."""

    path: str
    begin: int
    end: int


@dataclass(slots=True)
class Response:
    """A response.  Without a body (None), that of the upstream server follows.

    ``keep_alive`` is False if the connection closes after it.
    """

    status: int
    reason: str
    headers: Headers
    body: bytes | FilePart | None
    keep_alive: bool


@dataclass(slots=True)
class Forward:
    """A request to a server of ``upstream``, or to ``host`` if that must be looked up first."""

    upstream: Upstream | None
    host: str
    port: int
    tls: bool
    method: str
    target: str
    version: str
    send_body: bool
    max_body: int
    connect_s: float
    # The limit of each wait for the server; None for no limit.
    read_s: float | None
    tries: int
    retry_on: frozenset[str]
    # False with ``proxy_ignore_client_abort on``.
    ends_with_client: bool
    # Which of the response's headers the client gets.
    responses: Forwarding
    # nginx's directives have no equivalent of the following; they are for content handlers.
    # The limits of all attempts together and of each one, up to the end of the response.
    total_s: float | None = None
    attempt_s: float | None = None
    # Whether the client's request for a WebSocket is passed on.
    upgrades: bool = False

    def deadline(self, *, began: float, now: float) -> float | None:
        """Return when an attempt that starts ``now`` expires; the first one ``began`` earlier."""
        deadlines = []
        if self.total_s is not None:
            deadlines.append(began + self.total_s)
        if self.attempt_s is not None:
            deadlines.append(now + self.attempt_s)
        return min(deadlines, default=None)

    def group(self, addresses: Sequence[str]) -> Upstream:
        """The servers behind a name that was looked up for this request."""
        return Upstream(self.host, [Peer(address, self.port) for address in addresses])


@dataclass(slots=True)
class Attempt:
    """One upstream server that was asked, for the variables $upstream_…"""

    address: str
    # 0 while the server has not answered.
    status: int = 502
    connected: str = "-"
    header_time: str = "-"
    took_s: float = 0.0
    body_bytes: int = 0


Outcome = Response | Forward
