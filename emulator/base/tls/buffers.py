"""Saves memory in processes with many idle TLS connections."""

from __future__ import annotations

import asyncio.sslproto
import contextlib
import ssl
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

# asyncio allocates a receive buffer of 256 KiB per TLS connection.  A node keeps half a dozen
# watches open and the API server of 100 nodes a thousand, all with little traffic; longer data (a
# record has up to 16 KiB) takes several reads.
TLS_BUFFER_BYTES: Final = 8 * 1024
# With more connections a node copies no fewer pages.
WARM_UP_CONNECTIONS: Final = 4
_kept_connections: Final[list[object]] = []


def use_small_tls_buffers() -> None:
    """Let TLS connections made from now on receive into ``TLS_BUFFER_BYTES``, process-wide."""
    asyncio.sslproto.SSLProtocol.max_size = TLS_BUFFER_BYTES


def warm_up_handshakes(client: ssl.SSLContext, cert: Path, key: Path, name: str) -> None:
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
        for _ in range(WARM_UP_CONNECTIONS):
            to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
            caller = client.wrap_bio(to_client, to_server, server_hostname=name)
            called = server.wrap_bio(to_server, to_client, server_side=True)
            _kept_connections.append((caller, called))
            for side in (caller, called, caller, called):
                with contextlib.suppress(ssl.SSLWantReadError):
                    side.do_handshake()
            caller.write(b"?")
            called.read()
