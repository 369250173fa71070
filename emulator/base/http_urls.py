"""Splits and resolves URLs and request targets without changing their bytes (RFC 3986).

``urllib.parse`` does not suit proxies and clients: it drops empty segments and empty queries.
"""

from __future__ import annotations

import re
from typing import Final

_SCHEME: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*://")
_END_OF_AUTHORITY: Final = re.compile(r"[/?#]|\Z")


def has_scheme(text: str) -> bool:
    """Report whether a text starts with ``scheme://``; a later ``://`` belongs to its path."""
    return _SCHEME.match(text) is not None


def with_scheme(text: str, default: str = "http") -> str:
    """Return a URL with the default scheme if it has none."""
    return text if has_scheme(text) else f"{default}://{text}"


def split_url(text: str) -> tuple[str, str, str]:
    """Split ``[scheme://]authority[rest]``; the scheme is in lowercase, and http by default."""
    scheme, _, after = with_scheme(text).partition("://")
    authority = _END_OF_AUTHORITY.split(after, maxsplit=1)[0]
    return scheme.lower(), authority, after[len(authority) :]


def authority_of(target: str) -> str:
    """Return the host and port of a request target in absolute form, else ""."""
    return split_url(target)[1] if has_scheme(target) else ""


def origin_form(target: str) -> str:
    """Return a request target without scheme and authority (RFC 9112 section 3.2)."""
    if not has_scheme(target):
        return target
    return "/" + split_url(target)[2].removeprefix("/")


def without_dot_segments(target: str) -> str:
    """Resolve ``.`` and ``..`` in an absolute path; empty segments and the query are kept."""
    path, mark, query = target.partition("?")
    segments = path.split("/")[1:]
    kept: list[str] = []
    for segment in segments:
        if segment == "..":
            del kept[-1:]
        elif segment != ".":
            kept.append(segment)
    if segments and segments[-1] in (".", ".."):
        kept.append("")
    return "/" + "/".join(kept) + mark + query


def resolved(base: str, reference: str, *, normalizes_base: bool = True) -> str:
    """Return the URL to which a Location header leads from ``base``.

    Without ``normalizes_base``, a final dot segment of ``base`` counts as a file name.
    """
    scheme, authority, _ = split_url(base)
    if reference.startswith("//"):
        return f"{scheme}:{reference}"
    if has_scheme(reference):
        return reference
    current = origin_form(with_scheme(base).partition("#")[0])
    if normalizes_base:
        current = without_dot_segments(current)
    path = current.partition("?")[0]
    target, mark, fragment = reference.partition("#")
    if not target:
        target = current
    elif target.startswith("?"):
        target = path + target
    elif not target.startswith("/"):
        target = f"{path.rpartition('/')[0]}/{target}"
    return f"{scheme}://{authority}{without_dot_segments(target)}{mark}{fragment}"
