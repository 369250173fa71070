"""Faster imports for Podwire's own processes; not for a user's process that imports Podwire."""

from __future__ import annotations

import contextlib
import gc
import os
import sys
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

# OpenSSL's variable for the bundle of trusted certificates.
_BUNDLE_VARIABLE: Final = "SSL_CERT_FILE"


@contextlib.contextmanager
def importing(module: str) -> Iterator[None]:
    """Suspend garbage collection during large imports, unless ``module`` is already imported.

    Imports create many long-lived objects, so later collections skip them too.
    """
    if module in sys.modules:
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def import_aiohttp() -> None:
    """Import aiohttp without parsing the system's certificate bundle; call it before any thread.

    aiohttp creates two default TLS contexts on import, which takes 60 ms.  Podwire's clients all
    have dedicated contexts.  The default ones still trust the system's certificate directory, which
    OpenSSL reads on demand.
    """
    bundle = os.environ.get(_BUNDLE_VARIABLE)
    os.environ[_BUNDLE_VARIABLE] = os.devnull
    try:
        import aiohttp  # noqa: F401
    finally:
        if bundle is None:
            del os.environ[_BUNDLE_VARIABLE]
        else:
            os.environ[_BUNDLE_VARIABLE] = bundle
