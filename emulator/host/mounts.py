"""The mounts of a container whose program runs on the host.

The host's files stand for those of the image.  The program's changes go to a writable layer, which
ends with the container.  Only the test's temporary files stay the host's.
"""

from __future__ import annotations

import os
import stat
import sys
import tempfile
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

ROOT: Final = "/"
# The source of a mount whose changes go to the writable layer.
LAYER: Final = ""
KERNEL_DIRECTORIES: Final = ("/dev", "/proc", "/sys")


class Mount(NamedTuple):
    """The host's file or directory ``source``, which the program sees at ``path``."""

    path: str
    source: str
    is_read_only: bool
    # Whether the host's files at ``path`` must stay visible.
    shows_host: bool = False
    # The container's ``workingDir``, if that is in this volume.
    working_dir: str = ""

    @property
    def is_of_host(self) -> bool:
        """Whether the program shares these files with the test."""
        return self.path == self.source


def is_within(path: str, directory: str) -> bool:
    """Return whether a normalized path is a directory, or below it."""
    return directory in (path, ROOT) or path.startswith(f"{directory}/")


def in_run(path: str) -> str:
    """Follow the link from /var/run to /run, which every base image has."""
    return path.removeprefix("/var") if is_within(path, "/var/run") else path


def names_of(path: str) -> list[str]:
    """Return a normalized path, or both of its names if it is in /run."""
    name = in_run(path)
    return [name, f"/var{name}"] if is_within(name, "/run") else [name]


def mount_of(mounts: Sequence[Mount], path: str) -> Mount:
    """Return the innermost of the mounts of ``mounts_on_host`` that has a path."""
    return next(each for each in reversed(mounts) if is_within(path, each.path))


def working_directory_in(mounts: Sequence[Mount]) -> str:
    """Return a ``workingDir`` in a volume; "" if the host's working directory stands for it."""
    return next(
        (each.working_dir for each in mounts if each.working_dir and not each.shows_host), ""
    )


def temporary_directories() -> list[str]:
    """Return the host's directories for temporary files."""
    names = ("/tmp", tempfile.gettempdir())
    return sorted({*names, *map(os.path.realpath, names)})


def is_private(path: str) -> bool:
    """Return whether an entry of a temporary directory looks as tempfile and pytest create it."""
    try:
        status = os.lstat(path)
    except OSError:
        return False
    is_plain = stat.S_ISDIR(status.st_mode) or stat.S_ISREG(status.st_mode)
    return is_plain and status.st_uid == os.getuid() and not status.st_mode & 0o077


def needed_directories() -> list[str]:
    """Return the directories with the program's code."""
    return [os.getcwd(), sys.prefix]


def mounts_on_host(reported: Iterable[Sequence[Any]], shared: Sequence[str]) -> list[Mount]:
    """Return the mounts that a program gets, parents first; none unless it replaces an image.

    ``shared`` are directories in which the test and the program exchange files.
    """
    temporary, working = temporary_directories(), os.getcwd()
    needed = [*needed_directories(), *temporary]
    mounts = {
        path: Mount(path, source, is_read_only, any(is_within(each, path) for each in needed), cwd)
        for path, source, is_read_only, cwd in reported
    }
    if not mounts:
        return []
    mounts |= {each: Mount(each, each, False) for each in shared}
    # The working directory is the image's, wherever the test has created it.
    if working not in temporary and any(is_within(working, each) for each in (*temporary, *shared)):
        mounts[working] = mounts[ROOT]._replace(path=working)
    return sorted(mounts.values())


def check_local(mounts: Iterable[Mount]) -> None:
    """Raise UsageError if the volumes are on a node in a container or on another machine."""
    for mount in mounts:
        if not (mount.shows_host or mount.is_of_host or os.path.lexists(mount.source)):
            raise UsageError(
                f"the volume at {mount.path} is not on this host's disk: a program that replaces "
                "an image with volumes needs a node on this host"
            )
