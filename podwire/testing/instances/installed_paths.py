"""Finds the libraries outside ``site-packages``, such as those of ``pip install --target``."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable


def installed_paths(search_path: Iterable[str]) -> tuple[str, ...]:
    """Return the top-level packages and modules that an installer has recorded in directories.

    The project's own files may be beside them.  The path of a package ends with a slash.
    """
    found = set()
    for directory in (Path(each).absolute() for each in search_path):
        if directory.name in ("site-packages", "dist-packages"):
            continue
        with contextlib.suppress(OSError):
            for record in directory.glob("*.dist-info/RECORD"):
                for line in record.read_text(errors="replace").splitlines():
                    name, slash, _ = line.partition(",")[0].partition("/")
                    if name not in ("", ".."):
                        found.add(f"{directory / name}{slash}")
    return tuple(sorted(found))
