"""Finds the files of a Corefile's ``import``, with Caddy's rules for glob patterns."""

from __future__ import annotations

import posixpath
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable


def absolute(name: str, importing_file: str) -> str:
    """Resolve a name against the directory of the file that imports it; CoreDNS runs in ``/``."""
    return posixpath.normpath(posixpath.join("/", posixpath.dirname(importing_file), name))


def is_pattern(path: str) -> bool:
    """Whether a path is a glob pattern, for which no match is only a warning."""
    return any(char in path for char in "*?[]")


def matching_paths(pattern: str, listdir: Callable[[str], list[str]]) -> list[str]:
    """Return the sorted matches of an absolute pattern; raises ValueError with Caddy's message.

    As in Go, a wildcard also matches a leading dot.
    """
    if pattern.count("*") > 1 or pattern.count("?") > 1 or ("[" in pattern and "]" in pattern):
        raise ValueError(
            f"Glob pattern may only contain one wildcard (*), but has others: {pattern}"
        )
    if "[" in pattern:
        raise ValueError(f"Failed to use import pattern {pattern}: syntax error in pattern")

    def names(directory: str) -> list[str]:
        try:
            return sorted(listdir(directory))
        except OSError:
            return []

    paths, below_wildcard = ["/"], False
    for part in filter(None, pattern.split("/")):
        below_wildcard = below_wildcard or is_pattern(part)
        paths = [
            posixpath.join(directory, name)
            for directory in paths
            for name in (names(directory) if below_wildcard else (part,))
            if fnmatchcase(name, part)
        ]
    return paths
