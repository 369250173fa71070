"""Fills OpenSSL's tables and buffers before a fork, so that the children share them."""

from __future__ import annotations

import contextlib
import ssl
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

# With more connections a node copies no fewer pages.
WARM_UP_CONNECTIONS: Final = 4
_kept_connections: Final[list[object]] = []


def warm_up_handshakes(
    client: ssl.SSLContext, cert: Path, key: Path, name: str, connections: int = WARM_UP_CONNECTIONS
) -> None:
    """Do TLS handshakes in memory with this certificate of the server ``name``.

    OpenSSL and Python fill tables of more than 1 MiB at their first handshake.  Done before a fork,
    they are filled once for all children.  The connections are kept, because they fill gaps in
    memory where a child's own connections would each copy a page.  Errors are ignored: those who
    use the certificate report them.
    """
    if _kept_connections:  # a process that this one was forked from has done it
        return
    with contextlib.suppress(ssl.SSLError, OSError):
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain(cert, key)
        for _ in range(connections):
            to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
            caller = client.wrap_bio(to_client, to_server, server_hostname=name)
            called = server.wrap_bio(to_server, to_client, server_side=True)
            _kept_connections.append((caller, called))
            for side in (caller, called, caller, called):
                with contextlib.suppress(ssl.SSLWantReadError):
                    side.do_handshake()
            caller.write(b"?")
            called.read()
