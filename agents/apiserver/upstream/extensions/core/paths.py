"""Reads what a request to an aggregated API refers to."""

from __future__ import annotations

from typing import NamedTuple


class Target(NamedTuple):
    """``plural`` is "" for discovery, ``namespace`` and ``name`` are "" for all of them."""

    group: str
    version: str
    namespace: str = ""
    plural: str = ""
    name: str = ""


def target_of(path: str) -> Target | None:
    """Return the target of a path below ``/apis/GROUP/VERSION``, or None for any other path.

    A path with an empty segment has none: the built-in router would skip that segment, and so serve
    something other than what the real API server has authorized.
    """
    parts = path.strip("/").split("/")
    if len(parts) < 3 or parts[0] != "apis" or "" in parts:
        return None
    _, group, version, *rest = parts
    if len(rest) > 2 and rest[0] == "namespaces":
        return Target(group, version, *rest[1:4])
    return Target(group, version, "", *rest[:2])
