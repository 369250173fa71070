"""A node's encryption keys: those of the cluster file, until a key command changes them."""

from __future__ import annotations

import base64
import hashlib
import json
from typing import TYPE_CHECKING, Any

from podwire.agents.gossip.core.keyring import KeyRing
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.disk_errors import MALFORMED
from podwire.emulator.base.files.kept_file import KeptFile

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Sequence
    from pathlib import Path


def generated_key(cluster_secret: str) -> bytes:
    """The same key on all nodes of a cluster; secret otherwise."""
    return hashlib.sha256(b"podwire gossip key\0" + cluster_secret.encode()).digest()


class KeyFile:
    """Keeps a node's keys for its next start, with those of the cluster file.

    If the cluster file's keys have changed since then, they replace the stored ones.
    """

    def __init__(self, path: Path, configured: Sequence[bytes], log: logging.Logger) -> None:
        self._file = KeptFile(path, log)
        self._log = log
        self._configured = [base64.b64encode(key).decode() for key in configured]

    def open(self, rng: random.Random) -> KeyRing:
        """The ring to begin with."""
        # Nonces are seen by others, who must not guess other random numbers from them.
        nonce = type(rng)(rng.getrandbits(256)).randbytes
        try:
            kept: dict[str, Any] = json.loads(self._file.path.read_text())
            if kept["configured"] == self._configured:
                return KeyRing([base64.b64decode(key) for key in kept["keys"]], nonce)
        except FileNotFoundError:
            pass
        except (OSError, UsageError, *MALFORMED) as error:
            self._log.warning("ignoring %s: %s", self._file.path, error)
        return KeyRing([base64.b64decode(key) for key in self._configured], nonce)

    def save(self, keys: Sequence[bytes]) -> None:
        """Store the keys that a key command set."""
        texts = [base64.b64encode(key).decode() for key in keys]
        self._file.write(json.dumps({"configured": self._configured, "keys": texts}))
