"""Cache files that end with the SHA-256 of their content, so that damage is a cache miss."""

from __future__ import annotations

import contextlib
import hashlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from pathlib import Path

_DIGEST_BYTES: Final = 32


def read(path: Path) -> bytes:
    """Return the content, or no bytes if the file is missing or damaged."""
    try:
        data = path.read_bytes()
    except OSError:
        return b""
    content, digest = data[:-_DIGEST_BYTES], data[-_DIGEST_BYTES:]
    return content if hashlib.sha256(content).digest() == digest else b""


def write(path: Path, content: bytes) -> None:
    """Replace the file if possible; an export also works with a read-only cache."""
    with contextlib.suppress(OSError):
        replace_file(path, content + hashlib.sha256(content).digest())
