"""The version of this program."""

from __future__ import annotations

from podwire.emulator.base.version import VERSION


def version() -> str:
    """Return the version of this program."""
    return VERSION
