"""Reads the lists of names and routes in ``interface-N``."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def listed(path: Path) -> list[str]:
    """The lines of a file that are no comments."""
    lines = path.read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]
