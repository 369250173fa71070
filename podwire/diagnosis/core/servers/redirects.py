"""Follows redirects, and words the findings about those that lead nowhere."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urljoin, urlsplit

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.packets.journey import with_port
from podwire.diagnosis.core.views.objects import show
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Destination
    from podwire.diagnosis.core.servers.handling import Rule

DEFAULT_PORTS: Final = {"http": 80, "https": 443}
# A browser follows 20.
MAX_REDIRECTS: Final = 20
MAX_URLS_SHOWN: Final = 4


def url_text(url: Destination) -> str:
    """Return a URL as users write it."""
    authority = with_port(url.host, url.port).removesuffix(f":{DEFAULT_PORTS[url.scheme]}")
    return f"{url.scheme}://{authority}{url.path}"


def redirected(url: Destination, location: str) -> Destination | None:
    """Return the request that follows a redirect; None if the location is no HTTP URL."""
    try:
        parts = urlsplit(urljoin(url_text(url), location))
        port = parts.port
    except ValueError:
        return None
    if parts.scheme not in DEFAULT_PORTS or not parts.hostname:
        return None
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return url._replace(
        scheme=parts.scheme,
        host=parts.hostname,
        port=port or DEFAULT_PORTS[parts.scheme],
        path=quote(target, safe="%/?&=:;,+@!$'()*", errors="replace"),
    )


def is_loop(urls: Sequence[Destination]) -> bool:
    """Return whether the last of some redirects repeats a URL, or is one too many."""
    return len(urls) > MAX_REDIRECTS or url_text(urls[-1]) in map(url_text, urls[:-1])


def loop_finding(urls: Sequence[Destination], rule: Rule | None) -> Finding:
    """Return the finding for a loop; ``rule`` is one that redirects, unless only a server does."""
    shown = [url_text(url) for url in urls[:MAX_URLS_SHOWN]]
    if len(urls) > MAX_URLS_SHOWN:
        shown.append("...")
    chain = " → ".join(shown)
    if rule is None:
        cause = f"The server's redirects never end: {chain}"
        remedy = "Correct the server's redirect, or the host, path and scheme that a proxy sends it"
        about = Subject("Address", urls[0].host)
    else:
        cause = f"The rule of {rule} for {rule.scope} redirects requests in a loop: {chain}"
        remedy = Remedy("Correct its redirect; see", show(rule.obj, rule.kind.lower()))
        about = rule.subject
    return Finding(FindingKind.REDIRECT_LOOP, Depth.SERVICE, cause, remedy, about)
