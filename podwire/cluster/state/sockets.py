"""The location of a cluster's unix sockets: ``run/`` in its directory, if that path fits.

The path of a unix socket has at most 107 bytes.  If the directory's path is too long, ``run`` is a
symbolic link to a private directory in ``$TMPDIR`` or ``/tmp``.  ``podwire status`` shows the real
path, which programs such as birdc need.
"""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.control_frames import MAX_UNIX_PATH
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable

# The prefix of socket directories in ``$TMPDIR``.
PREFIX: Final = "podwire-"
# Pod networks can have sockets with suffixes up to the length of Calico's ``.bird.ctl``.
LONGEST_SUFFIX: Final = len(".bird.ctl")
# The control socket of a cluster's etcd; with the usual suffix it would be taken for a node's.
ETCD_SOCKET: Final = "etcd.ctl"
# The directory in which nodes list their host ports for the interconnect.
PORT_LISTS: Final = "ports"
# The subdirectory with the sockets of other machines, in a cluster on many machines.
MACHINE_SOCKETS: Final = "machines"
# The longest name of a node in bytes, that of a DNS label.
LONGEST_NAME: Final = 63


def create_socket_directory(run: Path, names: Iterable[str]) -> None:
    """Create the directory ``run``, or the one it links to, for the sockets of these processes.

    It is a link only if necessary: containers that share the cluster's directory do not share
    ``/tmp``.  Raises UsageError if no path is short enough, OSError if ``run`` cannot be created.
    """
    needed = max(map(len, map(os.fsencode, names)))
    if not run.is_symlink() and not _fits(run, needed):
        _link(run)
    if run.is_symlink():
        _make_again(run)
        socket_directory(run)
    elif _fits(run, needed):
        run.mkdir(mode=0o700, exist_ok=True)
    else:
        raise UsageError(
            f"{run}: too long for a Unix socket path (at most {MAX_UNIX_PATH} bytes); set "
            "PODWIRE_HOME or TMPDIR to a shorter path"
        )


def socket_directory(run: Path) -> Path:
    """The directory of the sockets; raises UsageError if it now belongs to another user."""
    try:
        folder = Path(os.readlink(run))
    except OSError:
        return run
    if os.path.lexists(folder) and not _is_private(folder, run.lstat().st_uid):
        raise UsageError(
            f"{folder}, the cluster's socket directory, no longer belongs to the cluster; remove "
            f"{run} and start the cluster again"
        )
    return folder


def machine_socket(sockets: Path, machine: str) -> Path:
    """Return the stand-in for the control socket of another machine's supervisor."""
    return sockets / MACHINE_SOCKETS / f"{machine}.ctl"


def remove_socket_directory(folder: Path, owner: int) -> None:
    """Remove a directory that ``run`` links or linked to, if it is still private to ``owner``."""
    if folder.name.startswith(PREFIX) and _is_private(folder, owner):
        import shutil  # as tempfile below

        shutil.rmtree(folder, ignore_errors=True)


def _make_again(run: Path) -> None:
    """Create the directory that ``run`` links to if it was removed, e.g. by a /tmp cleaner."""
    folder = os.readlink(run)
    try:
        os.mkdir(folder, mode=0o700)
    except FileExistsError:
        pass
    except OSError as error:  # the $TMPDIR of an earlier start may be gone
        raise UsageError(
            f"cannot create {folder}, the cluster's socket directory ({error.strerror}); remove "
            f"{run} and start the cluster again"
        ) from None


def _link(run: Path) -> None:
    """Make ``run`` a link to a new private directory, if one can be created.

    Nothing changes if ``run`` is a directory with sockets, or another process was faster.
    """
    import tempfile  # rarely needed, and it would make the start of every subcommand slower

    for base in dict.fromkeys((os.path.abspath(os.environ.get("TMPDIR") or "/tmp"), "/tmp")):
        # mkdtemp appends eight letters.
        if not _fits(Path(base, PREFIX + 8 * "x"), LONGEST_NAME):
            continue
        try:
            folder = tempfile.mkdtemp(prefix=PREFIX, dir=base)
        except OSError:
            continue  # not writable, as in a container with a read-only file system
        try:
            with contextlib.suppress(FileNotFoundError):
                run.rmdir()
            run.symlink_to(folder)
        except OSError:
            os.rmdir(folder)
        return


def _fits(folder: Path, name: int) -> bool:
    """True if ``folder`` is short enough for sockets of a process with a name of ``name`` bytes."""
    return len(os.fsencode(folder)) + 1 + name + LONGEST_SUFFIX <= MAX_UNIX_PATH


def _is_private(folder: Path, owner: int) -> bool:
    """True if only ``owner`` can enter the directory."""
    try:
        found = folder.lstat()
    except OSError:
        return False
    others = stat.S_IMODE(found.st_mode) & 0o077
    return stat.S_ISDIR(found.st_mode) and found.st_uid == owner and not others
