"""The operands of ``kubectl cp``, and where the members of a pod's archive belong."""

from __future__ import annotations

import posixpath
from typing import NamedTuple

from podwire.emulator.base.errors import UsageError


class Location(NamedTuple):
    """A path in a pod, or without ``pod`` a local one."""

    path: str
    pod: str = ""
    namespace: str = ""


def parse_operands(words: list[str]) -> tuple[Location, Location]:
    """Return the source and the destination, of which one is in a pod; raises UsageError."""
    if len(words) != 2:
        raise UsageError("source and destination are required")
    source, destination = map(_location, words)
    if source.pod and destination.pod:
        raise UsageError("one of src or dest must be a local file specification")
    if not source.path or not destination.path:
        raise UsageError("filepath can not be empty")
    if not source.pod and not destination.pod:
        raise UsageError("one of src or dest must be a remote file specification")
    return source, destination


def _location(word: str) -> Location:
    owner, colon, path = word.partition(":")
    if not colon:
        owner, path = "", word
    elif not owner or owner.count("/") > 1:
        raise UsageError("filespec must match the canonical format: [[namespace/]pod:]file/path")
    namespace, _, pod = owner.rpartition("/")
    return Location(path.rstrip("/") or path[:1], pod, namespace)


def local_path(member: str, source: str, destination: str) -> str | None:
    """Return the path for a member of the archive of ``source``; None if it lies outside."""
    # tar removes a leading "/" and "../" from the names of its members.
    prefix = [part for part in _parts(source) if part != ".."]
    parts = _parts(member)
    if parts[: len(prefix)] != prefix or ".." in parts:
        return None
    return posixpath.join(destination, *parts[len(prefix) :])


def _parts(path: str) -> list[str]:
    return [part for part in posixpath.normpath(path).split("/") if part not in ("", ".")]
