"""Loopback addresses for the tests of one file, distinct from those of other files and runs."""

from __future__ import annotations

import os
from typing import Final

_FILES: Final = ("weave mesh", "weave peer", "serf", "alertmanager")


def block_of(file: str) -> str:
    """Their first three octets."""
    run = os.getpid()
    return f"127.{200 + run % 50}.{run // 50 % 60 * len(_FILES) + _FILES.index(file)}"
