"""Where clusters keep their state."""

from __future__ import annotations

import os
from pathlib import Path

from podwire.emulator.base.errors import UsageError


def home() -> Path:
    """``$PODWIRE_HOME`` or ``~/.podwire``; raises UsageError if the path is not UTF-8."""
    path = Path(os.environ.get("PODWIRE_HOME") or Path.home() / ".podwire").absolute()
    try:
        str(path).encode()
    except UnicodeEncodeError:
        raise UsageError(
            f"{os.fsencode(path)!r}: the path is not valid UTF-8; set PODWIRE_HOME to a directory "
            "with a UTF-8 path"
        ) from None
    return path


def cluster_directory(name: str) -> Path:
    """The directory of a cluster."""
    return home() / name


def image_directory() -> Path:
    """Where the real images of all clusters are; no cluster can have this name."""
    return home() / ".images"
