"""Reads and writes the files in which flanneld publishes its subnet, with flannel's errors."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from podwire.agents.flannel.core.subnetenv import parse_previous_subnet
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    import logging

    from podwire.emulator.net.addr import Prefix


def previous_subnet(path: str, version: int, log: logging.Logger) -> Prefix | None:
    """Return the subnet of an IP version that the last run has written, if there is one."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return parse_previous_subnet(file.read(), version)
    except FileNotFoundError:
        return None
    except OSError as error:
        # If the path is wrong, writing the file will fail with a clear error.
        log.error("Couldn't fetch previous FLANNEL_SUBNET from subnet file: %s", error)
        return None


def write_subnet_file(path: str, text: str) -> None:
    """Write a temporary file and rename it, so that readers never see a partial one."""
    file = Path(path)
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        replace_file(file, text.encode(), mode=0o644)
    except OSError as error:
        raise UsageError(f"Failed to write subnet file: {path}: {error.strerror}") from error
