"""Response headers, in the order in which nginx writes them."""

from __future__ import annotations

import email.utils
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.nginx.core.arguments import seconds_of

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.response import Headers
    from podwire.emulator.userland.nginx.core.visit import Visit

# The statuses for which ``add_header`` and ``expires`` count without ``always``.
_GOOD: Final = frozenset((200, 201, 204, 206, 301, 302, 303, 304, 307, 308))


def ordered_headers(
    visit: Visit,
    *,
    kind: str,
    length: int | None,
    chunked: bool,
    modified: str,
    location: str,
    keep_alive: bool,
    headers: Headers,
    tail: Headers,
) -> Headers:
    """All headers; only those in ``headers``, which a proxied server sent, may be empty."""
    tokens = visit.scope.word("server_tokens", "on") != "off"
    date = email.utils.formatdate(visit.now_s, usegmt=True)
    inside = location.startswith("/") and visit.scope.is_on("absolute_redirect", default=True)
    own = [
        ("Server", f"nginx/{visit.site.version}" if tokens else "nginx"),
        ("Date", date),
        ("Content-Type", kind),
        ("Content-Length", "" if length is None else str(length)),
        ("Last-Modified", modified),
        ("Location", _absolute(visit, location) if inside else ""),
        ("Transfer-Encoding", "chunked" if chunked else ""),
        ("Connection", "keep-alive" if keep_alive else "close"),
        ("Location", "" if inside else location),
    ]
    found = [*_not_empty(own), *headers]
    visit.sent_headers = tuple(found)
    added = [*_expires(visit)]
    for each in visit.scope.all("add_header"):
        if visit.status in _GOOD or each.args[2:] == ("always",):
            name, value = each.args[:2]
            added.append((name, visit.fill(value)))
    return (*found, *_not_empty([*added, *tail]))


def _not_empty(headers: list[tuple[str, str]]) -> list[tuple[str, str]]:
    return [(name, value) for name, value in headers if value]


def _absolute(visit: Visit, location: str) -> str:
    """A redirect within the server as a whole address."""
    host, port = visit.host or visit.request.server[0], visit.request.server[1]
    if visit.scope.is_on("server_name_in_redirect", default=False) and visit.server.name:
        host = visit.server.name
    scheme, usual = ("https", 443) if visit.request.is_secure else ("http", 80)
    with_port = port != usual and visit.scope.is_on("port_in_redirect", default=True)
    return f"{scheme}://{host}{f':{port}' if with_port else ''}{location}"


def _expires(visit: Visit) -> Headers:
    directive = visit.scope.one("expires")
    if directive is None or visit.status not in _GOOD:
        return ()
    text = visit.fill(directive.args[-1])
    if text == "off":
        return ()
    if text == "epoch":
        return (("Expires", "Thu, 01 Jan 1970 00:00:01 GMT"), ("Cache-Control", "no-cache"))
    if text == "max":
        last = "Thu, 31 Dec 2037 23:55:55 GMT"
        return (("Expires", last), ("Cache-Control", "max-age=315360000"))
    try:
        seconds = int(seconds_of(text.lstrip("+-")))
    except UsageError:
        return ()
    seconds = -seconds if text.startswith("-") else seconds
    moment = email.utils.formatdate(visit.now_s + seconds, usegmt=True)
    return (
        ("Expires", moment),
        ("Cache-Control", "no-cache" if seconds < 0 else f"max-age={seconds}"),
    )
