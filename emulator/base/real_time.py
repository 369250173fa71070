"""Real time needs Linux: its loopback addresses, its /proc and its kinds of sockets."""

from __future__ import annotations

import sys
from typing import Final

from podwire.emulator.base.errors import UsageError

NEEDS_LINUX: Final = (
    'a cluster in real time needs Linux: use time="virtual" in Python, '
    "'podwire learn export' for lessons, or Docker Compose or WSL for the rest"
)


def has_real_time() -> bool:
    """Return whether this host can run a cluster's processes."""
    return sys.platform == "linux"


def require_real_time() -> None:
    """Raise UsageError unless this host can run a cluster's processes."""
    if not has_real_time():
        raise UsageError(NEEDS_LINUX)
