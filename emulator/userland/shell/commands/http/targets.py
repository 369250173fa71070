"""How curl and GNU wget normalize a URL, and turn its path and query into a request target."""

from __future__ import annotations

import re
import string
from typing import Final
from urllib.parse import quote

from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.base.http_urls import split_url, without_dot_segments

_SCHEME_AND_SLASHES: Final = re.compile(r"\A([A-Za-z][A-Za-z0-9+.-]*):/{1,3}(?!/)")
_NOT_ASCII: Final = re.compile(r"[^\x00-\x7f]+")
_SPACE_OR_CONTROL: Final = re.compile(r"[\x00-\x20\x7f]")
_LONE_PERCENT: Final = re.compile(r"%(?![0-9A-Fa-f]{2})")
_WGET_SAFE: Final = "".join(each for each in string.punctuation if each not in '"<>\\^`{|}')


def curl_url(text: str) -> str:
    """Return a URL with two slashes after its scheme, where curl accepts one to three."""
    return _SCHEME_AND_SLASHES.sub(r"\1://", text)


def curl_target(rest: str, *, path_as_is: bool = False) -> str:
    """Return curl's target, whose query is unchanged; raises ValueError as curl rejects the URL."""
    if _SPACE_OR_CONTROL.search(rest):
        raise ValueError(rest)
    path, mark, query = rest.partition("#")[0].partition("?")
    if not path_as_is:
        path = without_dot_segments(path)
    return _curl_escaped(path) + mark + query


def curl_redirect(url: str) -> str:
    """Escape the spaces and non-ASCII bytes that curl tolerates only in a Location."""
    scheme, authority, rest = split_url(url)
    path, mark, query = rest.partition("?")
    rest = path.replace(" ", "%20") + mark + query.replace(" ", "+")
    return f"{scheme}://{authority}{_curl_escaped(rest)}"


def _curl_escaped(text: str) -> str:
    return _NOT_ASCII.sub(lambda found: quote(to_bytes(found[0])).lower(), text)


def gnu_wget_target(rest: str) -> str:
    """Return GNU wget's target, in which all unsafe bytes are escaped."""
    target = _LONE_PERCENT.sub("%25", without_dot_segments(rest.partition("#")[0]))
    return quote(to_bytes(target), safe=_WGET_SAFE)
