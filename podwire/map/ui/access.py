"""Decides which requests the server accepts.

Browsers send the cookies of 127.0.0.1 to all its ports, so the token is never a cookie.  The page
keeps it in the storage of its origin, which includes the port, and adds it to each request.
"""

from __future__ import annotations

import hmac
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.protocol.streaming import SUBPROTOCOL
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Mapping

ADDRESS: Final = "127.0.0.1"
# A page cannot set the headers of a WebSocket, so it offers the token as a second subprotocol.
TOKEN_PROTOCOL: Final = "bearer."
HOW_TO_OPEN: Final = "open the URL that 'podwire ui' printed, including its token"


@dataclass(frozen=True)
class Access:
    """The checks of a server that browsers reach at ``host:port``; each raises StatusError."""

    port: int
    token: str = field(repr=False)
    host: str = ADDRESS

    @property
    def url(self) -> str:
        """The URL of the Network page, with the token."""
        return f"http://{self.host}:{self.port}/ui/?token={self.token}#/network"

    def check_site(self, headers: Mapping[str, str]) -> None:
        """Reject other host names (DNS rebinding) and requests from pages of other origins."""
        host = headers.get("Host", "").lower()
        name, _, port = host.partition(":")
        if name not in (self.host, "localhost") or (port or "80") != str(self.port):
            text = f"forbidden: the Host header must be {self.host}:{self.port}"
            raise StatusError(403, "Forbidden", text)
        if headers.get("Origin", f"http://{host}") != f"http://{host}":
            raise StatusError(403, "Forbidden", "forbidden: the request is from another origin")

    def check_token(self, given: str) -> None:
        """Reject any other token, in constant time."""
        if not hmac.compare_digest(given.encode(errors="replace"), self.token.encode()):
            raise StatusError(401, "Unauthorized", f"the token is missing or wrong: {HOW_TO_OPEN}")


def token_of(headers: Mapping[str, str]) -> str:
    """Return the token of a request, or ""."""
    scheme, _, token = headers.get("Authorization", "").partition(" ")
    if scheme.lower() == "bearer":
        return token.strip()
    match [each.strip() for each in headers.get("Sec-WebSocket-Protocol", "").split(",")]:
        case [first, second] if first == SUBPROTOCOL and second.startswith(TOKEN_PROTOCOL):
            return second.removeprefix(TOKEN_PROTOCOL)
    return ""
