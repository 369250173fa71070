"""``ssl``: servers without a certificate can listen, but every handshake fails with ``NO_TLS``.

Pyodide's own module accepts any certificate unread, and fails with an error that no caller expects.
"""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any, NoReturn

from podwire.emulator.base.tls.support import NO_TLS


def __getattr__(name: str) -> Any:
    return getattr(ssl, name)


def _fail(*_: object, **__: object) -> NoReturn:
    error = ssl.SSLError(None, NO_TLS)
    error.reason = NO_TLS
    raise error


class SSLContext(ssl.SSLContext):
    """A context that never connects."""

    hostname_checks_common_name = False
    wrap_bio = wrap_socket = _fail

    def load_cert_chain(self, certfile: Any, keyfile: Any = None, password: Any = None) -> None:
        """Accept only an empty file, which stands for a server without a certificate."""
        if Path(certfile).read_bytes():
            _fail()

    def load_verify_locations(self, *_: object, **__: object) -> None:
        """Accept any authorities unread; CPython, in a replay, would reject an empty file."""


def create_default_context(**_: object) -> SSLContext:
    """Return a client's context; its authorities are never needed."""
    return SSLContext(ssl.PROTOCOL_TLS_CLIENT)
