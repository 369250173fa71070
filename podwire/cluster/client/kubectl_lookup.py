"""Finds the user's kubectl, without mistaking a link to Podwire or a wrapper around it for one."""

from __future__ import annotations

import os
import re
import shutil
import sys
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection

INSTALL_URL: Final = "https://kubernetes.io/docs/tasks/tools/"
# Wrappers have a few lines; this much of a script is searched.
MAX_SCRIPT_BYTES: Final = 64 * 1024
# A line that is no comment, and runs "podwire kubectl" or is part of the program podwire itself.
_RUNS_PODWIRE: Final = re.compile(
    rb"""^[^#\n]*(\bpodwire["', \t]+kubectl\b|\bfrom podwire\.command import\b)""", re.MULTILINE
)


def find_kubectl(skip: Collection[str] = ()) -> str | None:
    """Return the first kubectl on PATH, else the one that pip has installed next to Python.

    ``skip`` has the real paths of programs to ignore.
    """
    for directory in (*os.get_exec_path(), os.path.dirname(sys.executable)):
        found = shutil.which("kubectl", path=directory or os.curdir)
        if found and os.path.realpath(found) not in skip and not _runs_podwire(found):
            return found
    return None


def advice() -> str | None:
    """Return a hint for a user who cannot simply type ``kubectl``; None if that works."""
    found = find_kubectl()
    if found is None:
        return (
            "no kubectl is installed: 'podwire kubectl' runs a built-in one with the common "
            f"commands; for all commands, install kubectl: {INSTALL_URL}"
        )
    if found != shutil.which("kubectl"):
        return f"'kubectl' on PATH is missing or a wrapper: 'podwire kubectl' runs {found}"
    return None


def _runs_podwire(path: str) -> bool:
    if os.path.basename(os.path.realpath(path)) == "podwire":
        return True
    try:
        with open(path, "rb") as file:
            start = file.read(MAX_SCRIPT_BYTES)
    except OSError:  # a binary may be executable without being readable
        return False
    return not start.startswith(b"\x7fELF") and _RUNS_PODWIRE.search(start) is not None
