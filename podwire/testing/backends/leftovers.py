"""Removes the files of test clusters whose processes were all killed simultaneously.

Normally the cluster's last surviving process removes them.
"""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

from podwire.cluster.state.directory import DISPOSABLE, ClusterDirectory
from podwire.cluster.state.home import home
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.watched_process import has_ended

# The prefix of the directory of a virtual-time cluster or of a search; its owner's pid follows.
FOLDER: Final = "podwire-virtual-"
# The same for the temporary files of one run of a search in real time.
RUN_FOLDER: Final = "podwire-run-"


def create_directory(prefix: str = FOLDER) -> Path:
    """Create a temporary directory; ``remove_leftovers`` deletes it once this process is gone."""
    return Path(tempfile.mkdtemp(prefix=f"{prefix}{os.getpid()}-"))


@functools.cache
def remove_leftovers() -> None:
    """Remove the files of all dead clusters and runs, once in each process."""
    remove_dead_clusters()
    for prefix in (FOLDER, RUN_FOLDER):
        for folder in Path(tempfile.gettempdir()).glob(f"{prefix}*"):
            pid = folder.name.removeprefix(prefix).partition("-")[0]
            with contextlib.suppress(OSError, ValueError):
                if folder.stat().st_uid == os.geteuid() and has_ended(int(pid)):
                    remove_tree(folder)


def remove_dead_clusters() -> None:
    """Remove the directories of the test clusters that no longer run."""
    for mark in home().glob(f"*/{DISPOSABLE}"):
        directory = ClusterDirectory(mark.parent.name)
        with contextlib.suppress(PodwireError, OSError):
            if not directory.is_running():
                directory.remove_leftovers()


def remove_tree(folder: Path) -> None:
    """Remove a directory as far as possible, also if a test has made parts of it read-only."""
    shutil.rmtree(folder, ignore_errors=True)
    if folder.is_symlink() or not folder.exists():
        return
    for _, names, _, parent in os.fwalk(folder):
        for name in names:
            # Python raises one of the other errors for a symbolic link.
            with contextlib.suppress(OSError, ValueError, NotImplementedError):
                os.chmod(name, 0o700, dir_fd=parent, follow_symlinks=False)
    shutil.rmtree(folder, ignore_errors=True)
