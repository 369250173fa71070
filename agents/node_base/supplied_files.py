"""Updates the files that a node was supplied with, unless its user has edited them.

They contain addresses and IP families, which can change between two boots of a separate node.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.files.kept_file import KeptFile

if TYPE_CHECKING:
    import logging
    from collections.abc import Mapping
    from pathlib import Path

# Has the digest of the text that the last boot would have supplied, by path.
DIGESTS: Final = "var/lib/podwire/supplied.json"


def update_supplied(root: Path, texts: Mapping[str, str], log: logging.Logger) -> None:
    """Replace each of these files below ``root`` that is as the last boot has supplied it."""
    earlier: dict[str, object] = {}
    with contextlib.suppress(OSError, ValueError, TypeError):
        earlier = {**json.loads((root / DIGESTS).read_bytes())}
    digests = {name: _digest(text.encode()) for name, text in texts.items()}
    for name, text in texts.items():
        path = root / name
        with contextlib.suppress(OSError):
            if digests[name] != earlier.get(name) == _digest(path.read_bytes()):
                KeptFile(path, log, path.stat().st_mode & 0o777).write(text)
    if earlier | digests != earlier:
        KeptFile(root / DIGESTS, log).write(json.dumps(earlier | digests))


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
