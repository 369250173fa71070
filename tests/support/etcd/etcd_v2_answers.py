"""Responses of the v2 keys API, normalized for comparison between servers."""

from __future__ import annotations

import re


def normal(body: str) -> str:
    """A body without the times that differ between two servers."""
    body = re.sub(r'"expiration":"[^"]*"', '"expiration":"T"', body)
    return re.sub(r'"ttl":\d+', '"ttl":N', body)
