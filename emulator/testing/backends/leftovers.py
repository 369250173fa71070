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

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.state.directory import DISPOSABLE, ClusterDirectory
from podwire.emulator.cluster.state.home import home
from podwire.emulator.host.watched_process import has_ended

# The files of a cluster in virtual time; the process that has them follows.
FOLDER: Final = "podwire-virtual-"


def create_directory() -> Path:
    """A directory for a cluster of this process."""
    return Path(tempfile.mkdtemp(prefix=f"{FOLDER}{os.getpid()}-"))


@functools.cache
def remove_leftovers() -> None:
    """Remove the files of all dead clusters, once in each process."""
    for mark in home().glob(f"*/{DISPOSABLE}"):
        directory = ClusterDirectory(mark.parent.name)
        with contextlib.suppress(PodwireError, OSError):
            if not directory.is_running():
                directory.remove_leftovers()
    for folder in Path(tempfile.gettempdir()).glob(f"{FOLDER}*"):
        pid = folder.name.removeprefix(FOLDER).partition("-")[0]
        with contextlib.suppress(OSError, ValueError):
            if folder.stat().st_uid == os.geteuid() and has_ended(int(pid)):
                shutil.rmtree(folder, ignore_errors=True)
