"""The volumes of a container whose program runs on the host."""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence


class Mount(NamedTuple):
    """The host's file or directory ``source``, which the program sees at ``path``."""

    path: str
    source: str
    is_read_only: bool


def mounts_on_host(reported: Iterable[Sequence[Any]]) -> list[Mount]:
    """Return the mounts that a program gets, parents first.

    The program's code and its temporary files are the host's, so a volume must not hide them.
    Manifests mount an emptyDir at /tmp whenever the root is read-only.
    """
    needed = [PurePath(each) for each in (os.getcwd(), sys.prefix, tempfile.gettempdir(), "/tmp")]
    return [
        mount
        for mount in sorted(Mount(*fields) for fields in reported)
        if not any(each.is_relative_to(mount.path) for each in needed)
    ]


def check_local(mounts: Iterable[Mount]) -> None:
    """Raise UsageError if the volumes are on a node in a container or on another machine."""
    for mount in mounts:
        if not os.path.lexists(mount.source):
            raise UsageError(
                f"the volume at {mount.path} is not on this host's disk: a program that replaces "
                "an image with volumes needs a node on this host"
            )
