"""Derives the dashboard's token from a key that lasts as long as the cluster.

The token also depends on the address that browsers use.  A URL therefore works again after a
restart, while a token that was left in a browser is useless for a server on another port.
"""

from __future__ import annotations

import hmac
import os
import sys
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.contents import PKI
from podwire.cluster.state.home import cluster_directory
from podwire.emulator.base.files.directory_lock import directory_locked
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from pathlib import Path

KEY_BYTES: Final = 32
TOKEN_BYTES: Final = 24


def key_path(cluster: str) -> Path:
    """Return the key's file; it is among the credentials, which go when the cluster is deleted."""
    return cluster_directory(cluster) / PKI / "ui.key"


def stored_key(cluster: str) -> bytes:
    """Return the cluster's key, or b"" if it has none or the file is damaged."""
    try:
        key = key_path(cluster).read_bytes()
    except OSError:
        return b""
    return key if len(key) == KEY_BYTES else b""


def token_for(cluster: str, host: str, port: int) -> str:
    """Return the token of the server that browsers reach at ``host:port``."""
    digest = hmac.digest(_obtain_key(cluster), f"{host}:{port}".encode(), "sha256")
    return digest[:TOKEN_BYTES].hex()


def _obtain_key(cluster: str) -> bytes:
    path, new_key = key_path(cluster), os.urandom(KEY_BYTES)
    try:
        with directory_locked(path.parent):
            if key := stored_key(cluster):
                return key
            replace_file(path, new_key)
    except OSError as error:
        print(
            f"podwire: warning: {path}: cannot be written ({error.strerror}); the dashboard's URL "
            "will change when it restarts",
            file=sys.stderr,
        )
    return new_key
