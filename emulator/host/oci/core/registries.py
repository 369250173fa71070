"""Interprets registry responses, and decides when to retry a request.

The distribution protocol is github.com/opencontainers/distribution-spec; tokens are as in
github.com/distribution/distribution, docs/spec/auth.
"""

from __future__ import annotations

import json
import re
import string
from typing import Final, NamedTuple
from urllib.parse import quote, urljoin, urlsplit

from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.host.oci.core.documents import ImageError, read_document

# Requests for one manifest or blob that make no progress, and redirects of one; as in containerd.
MAX_ATTEMPTS: Final = 5
MAX_REDIRECTS: Final = 10
# Docker Hub's rate limit asks for hours; the kubelet's backoff does the longer waiting.
RETRY: Final = BackoffPolicy(0.1, 10.0)
REDIRECTS: Final = (301, 302, 303, 307, 308)
BUSY: Final = (408, 429)
UNAVAILABLE: Final = (500, 502, 503, 504)
_PARAMETER: Final = re.compile(r'([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]*))')


class Challenge(NamedTuple):
    """What a registry wants to see: ``realm`` is where tokens are, "" if it wants the login."""

    realm: str
    params: dict[str, str]

    @classmethod
    def parse(cls, *headers: str) -> Challenge:
        """Read the first usable ``WWW-Authenticate``; raises ImageError if there is none."""
        for header in headers:
            scheme, _, rest = header.strip().partition(" ")
            words: dict[str, str] = {}
            for name, quoted, bare in _PARAMETER.findall(rest):
                words.setdefault(name.lower(), re.sub(r"\\(.)", r"\1", quoted) or bare)
            if scheme.lower() == "basic":
                return cls("", {})
            if scheme.lower() == "bearer" and words.get("realm"):
                params = {key: each for key, each in words.items() if key in ("service", "scope")}
                return cls(words["realm"], params)
        raise ImageError(
            f"the registry requires an unsupported authentication scheme: {', '.join(headers)!r}"
        )

    def query(self, repository: str) -> list[tuple[str, str]]:
        """Return the parameters of a token request."""
        scopes = self.params.get("scope", "").split() or [f"repository:{repository}:pull"]
        service = [("service", self.params["service"])] if "service" in self.params else []
        return [*service, *(("scope", each) for each in scopes)]


def read_token(body: bytes) -> str:
    """Return the token in a token server's response."""
    document = read_document(body, "the registry's token")
    token = document.get("token") or document.get("access_token")
    if not isinstance(token, str) or not token or not token.isprintable():
        raise ImageError("the registry's token server did not include a token in its response")
    return token


def retry_delay(failures: int, retry_after: str = "") -> float:
    """Return the seconds to wait before the next attempt."""
    requested = float(retry_after) if retry_after.isascii() and retry_after.isdigit() else 0.0
    return min(RETRY.max_s, max(requested, RETRY.delay_s(failures)))


def redirect_target(url: str, location: str) -> str:
    """Resolve ``Location`` and keep its percent-encoding, which may be signed."""
    escaped = quote(location, safe=string.punctuation, errors="surrogateescape")
    return urljoin(url, escaped).partition("#")[0]


def url_origin(url: str) -> tuple[str, str, int]:
    """Return the scheme, host and port; raises ImageError if it is not an HTTP URL."""
    try:
        parts = urlsplit(url)
        port = parts.port or {"http": 80, "https": 443}[parts.scheme]
        if parts.hostname and parts.scheme in ("http", "https"):
            return parts.scheme, parts.hostname, port
    except ValueError, KeyError:
        pass
    raise ImageError(f"{url.partition('?')[0]!r} is not an HTTP or HTTPS URL")


def shares_credentials(first: str, other: str) -> bool:
    """Return whether credentials for one URL may go to another: the same server, or its HTTPS."""
    origin = url_origin(first)
    upgraded = ("https", origin[1], 443) if origin[::2] == ("http", 80) else origin
    return url_origin(other) in (origin, upgraded)


def complaint(status: int, reason: str, body: bytes) -> str:
    """The message for a rejected request, including the registry's explanation."""
    try:
        errors = json.loads(body)["errors"]
        message = "; ".join(f"{each['code'].lower()}: {each.get('message', '')}" for each in errors)
    except ValueError, KeyError, TypeError, AttributeError:
        message = ""
    if status in (401, 403):
        text = "pull access denied, repository does not exist or may require authorization"
        return f"{text}: {message}" if message else text
    return f"unexpected status: {status} {reason}" + (f": {message}" if message else "")
