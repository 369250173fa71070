"""Adds and hides files in a private mount namespace, without changing the host's disk."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

from podwire.emulator.host.linux import calls

if TYPE_CHECKING:
    from collections.abc import Mapping


def add_directory(path: str, files: Mapping[str, bytes]) -> None:
    """Make a directory with exactly these files appear, also where the user may not create it."""
    path = os.path.realpath(path)
    existing = path
    while not os.path.isdir(existing):
        existing = os.path.dirname(existing)
    _cover(existing, without=None if existing == path else "")
    os.makedirs(path, exist_ok=True)
    for name, content in files.items():
        with open(os.path.join(path, name), "wb") as file:
            file.write(content)


def hide(path: str) -> None:
    """Make a file disappear, if it exists."""
    if os.path.exists(path):
        directory, name = os.path.split(path)
        _cover(os.path.realpath(directory), without=name)


def _cover(directory: str, without: str | None) -> None:
    """Cover a directory with a tmpfs that has its entries but one, or none at all for None."""
    old = os.open(directory, os.O_PATH | os.O_DIRECTORY)
    try:
        names = [] if without is None else os.listdir(directory)
        calls.mount("tmpfs", directory, "tmpfs", options="mode=755")
        for name in names:
            if name != without:
                # It may have been removed since it was listed.
                with contextlib.suppress(FileNotFoundError):
                    _bind(f"/proc/self/fd/{old}/{name}", os.path.join(directory, name))
    finally:
        os.close(old)


def _bind(source: str, target: str) -> None:
    if os.path.islink(source):
        os.symlink(os.readlink(source), target)
        return
    if os.path.isdir(source):
        os.mkdir(target)
    else:
        os.close(os.open(target, os.O_CREAT | os.O_WRONLY, 0o600))
    calls.mount(source, target, flags=calls.MS_BIND | calls.MS_REC)
