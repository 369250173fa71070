"""Imports aiohttp without reading the certificates that the system trusts.

aiohttp makes two TLS contexts when it is imported, and each reads all these certificates: 60 ms of
each start, and some hundred KiB in each process.  No part of Podwire uses these contexts, for each
client has its own.  Other users of aiohttp in the process may, so they read the certificates before
their first connection.
"""

from __future__ import annotations

import ssl
import sys
from typing import Any


class _LateContext(ssl.SSLContext):
    """A context that becomes an ordinary one, with the system's certificates, when it is used."""

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        return self._read().wrap_bio(*args, **options)

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        return self._read().wrap_socket(*args, **options)

    def _read(self) -> ssl.SSLContext:
        self.__class__ = ssl.SSLContext  # type: ignore[assignment]
        self.set_default_verify_paths()
        return self


def import_aiohttp() -> None:
    """Import aiohttp; call it before anything that imports it, and before there are threads."""
    if "aiohttp" in sys.modules:
        return

    def read_later(context: ssl.SSLContext) -> None:
        context.__class__ = _LateContext

    # Hides the method of the base class, which is written in C, until it is deleted again.
    ssl.SSLContext.set_default_verify_paths = read_later  # type: ignore[assignment,method-assign]
    try:
        import aiohttp  # noqa: F401
    finally:
        del ssl.SSLContext.set_default_verify_paths
