"""Lists Podwire's files in a cluster's directory, and removes only those."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.names import RUN
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.oci.node_images import NODE_IMAGES

if TYPE_CHECKING:
    from pathlib import Path

PKI: Final = "pki"
FOLDERS: Final = ("logs", "nodes", PKI)
# Which links are cut (``podwire cut``).
CUTS: Final = "cuts.json"
# Locked while a process lives that ``podwire up`` forked; they outlive a killed supervisor.
PROCESSES: Final = "processes.lock"
# Present if the files are to be discarded when the cluster stops, for any reason.
DISPOSABLE: Final = "disposable"
# The sockets at which separately started components accept faults.
SWITCHES: Final = "switches"
# The addresses of separately started components.
ADDRESSES: Final = "addresses"
# The faults of tests with ``Cluster.attach``, until they are healed.
ATTACHED: Final = "attached"
# How the name of each test's directory in there begins.
ATTACHED_RUN: Final = "run-"
# How the name of each test's kubeconfig in there begins.
ATTACHED_CLIENT: Final = "kubeconfig-"
# The progress of ``podwire learn``, in a cluster that it started.
LESSON: Final = "lesson.json"
# The machines of a cluster with ``--listen``, and their nodes.
ROSTER: Final = "roster.json"
# The faults of such a cluster, which its first machine keeps across restarts.
SHARED_FAULTS: Final = "faults.json"
# Why the first machine rejected this one, until it is accepted again.
REJECTION: Final = "rejection"
# What identifies the control plane in the lock of an external etcd.
LOCK_ID: Final = "lock-id"
# The journal of changes.  Stored clusters have it, and the next file, among the logs.
JOURNAL: Final = "logs/changes.journal"
# What ``podwire list`` shows if the pod network is a file.
SUMMARY: Final = "logs/summary.json"
# The request that the cluster was started with.
RECORD: Final = "cluster.json"
# Files in the cluster's directory that are locked by components that are started one by one: the
# first while a component claims the loopback range, the second as long as it shares the claim.
CLAIMING: Final = "block.claiming"
CLAIMED: Final = "block.claimed"
# kubectl's cache with ``podwire env``.  A shell can recreate it after the cluster is gone, so it is
# removed with a cluster but is no sign of one.
KUBECTL_CACHE: Final = "kubectl-cache"
# Everything else that a cluster has in its directory; any other entry is never removed.
CONTENTS: Final = frozenset(
    (*FOLDERS, RUN, CUTS, RECORD, DISPOSABLE, PROCESSES, "etcd", "kubeconfig", CLAIMING, CLAIMED)
) | {ADDRESSES, ATTACHED, NODE_IMAGES, SWITCHES, LESSON, LOCK_ID, REJECTION, ROSTER, SHARED_FAULTS}
# What a process leaves that is killed in ``replace_file``.
_UNFINISHED: Final = re.compile(r"\.(.+)\.[0-9a-f]{16}")
# Only a cluster has one of these; names such as "pki" or "logs" occur in any project.
_SIGNATURES: Final = (f"{PKI}/system-node.kubeconfig", PROCESSES, CLAIMED)


def _entries(directory: Path) -> list[str]:
    try:
        return sorted({*os.listdir(directory)} - {KUBECTL_CACHE})
    except OSError:
        return []  # it does not exist, or using it fails with a better message


def _is_own(name: str) -> bool:
    unfinished = _UNFINISHED.fullmatch(name)
    return (unfinished[1] if unfinished else name) in CONTENTS


def own_entries(directory: Path) -> list[str]:
    """The names in a cluster's directory that Podwire created."""
    return [name for name in _entries(directory) if _is_own(name)]


def user_entries(directory: Path) -> list[str]:
    """The names in a cluster's directory that Podwire did not create."""
    return [name for name in _entries(directory) if not _is_own(name)]


def foreign_entry(directory: Path) -> str | None:
    """An entry that shows that the directory is not a cluster's; None if it is, or has no files."""
    if any(os.path.lexists(directory / name) for name in _SIGNATURES):
        return None
    if others := user_entries(directory):
        return others[0]
    names = _entries(directory)
    # A cluster that never came up, or a database restored for a new one.
    if {*FOLDERS, RUN} <= {*names} or (
        names == ["etcd"] and {"lock", "snap", "wal"} <= {*_entries(directory / "etcd")}
    ):
        return None
    return next((name for name in names if _has_files(directory / name)), None)


def _has_files(path: Path) -> bool:
    return not path.is_dir() or any(files for _, _, files in os.walk(path))


def has_attached_runs(directory: Path) -> bool:
    """Return whether a test is attached to the cluster, or has left something in it."""
    return any((directory / ATTACHED).glob(f"{ATTACHED_RUN}*"))


def remove_contents(directory: Path, *, keep_directory: bool = False) -> None:
    """Remove a cluster's files, and the directory unless the user has files in it.

    If the directory is a link, as to another disk, that goes with it; links in it are not followed.
    Removes all it can, then raises OSError, or UsageError if something is mounted in a node.
    """
    real = os.path.realpath(directory)
    reject_mounts(directory / "nodes")
    errors = []
    for name in (*own_entries(directory), KUBECTL_CACHE):
        path = os.path.join(real, name)
        shutil.rmtree(path, ignore_errors=True)
        with contextlib.suppress(OSError):
            os.unlink(path)  # a file or a link
        if not os.path.lexists(path):
            continue
        from podwire.emulator.host.linux.user_namespace import remove_all

        try:
            # Killed containers of real images leave directories without read permission.
            remove_all(path)
        except OSError as error:
            errors.append(error)
    if errors:
        raise errors[0]
    if not (keep_directory or _entries(directory)):
        with contextlib.suppress(OSError):  # missing, or a mount point
            os.rmdir(real)
        if directory.is_symlink():
            directory.unlink()


def reject_mounts(directory: Path) -> None:
    """Raise UsageError if something is mounted below ``directory``: removal would empty it."""
    if directory.is_symlink():
        return
    try:
        with open("/proc/self/mountinfo", "rb") as table:
            fields = [line.split()[4] for line in table]
    except OSError:
        return  # not Linux
    prefix = f"{os.path.realpath(directory)}/"
    for field in fields:
        point = os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), field))
        if point.startswith(prefix):
            raise UsageError(f"{point} is a mount point, so its files were not removed; unmount it")
