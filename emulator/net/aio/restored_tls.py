"""TLS for a connection that moves to the emulated network while both its ends are in one process.

Such a connection (``shortcut.py``) may have begun without TLS, but a capture must not show its
tokens and Secrets.  It is already open, so the handshake takes place in memory, and the network
carries only application data.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.aio.layer import Layer

if TYPE_CHECKING:
    from collections.abc import Iterator

# The most plaintext that a record holds (RFC 8446 section 5.1).
RECORD_BYTES: Final = 1 << 14
# TLS 1.2 needs two round trips and the client's reading of the last reply; TLS 1.3 fewer.
_HANDSHAKE_ROUNDS: Final = 3


class TlsEnd(Layer):
    """Encrypts what its protocol writes, and decrypts what it reads."""

    def __init__(self, below: asyncio.Transport, context: ssl.SSLContext) -> None:
        super().__init__(asyncio.Protocol())
        self.below = below
        below.set_protocol(self)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        is_server = context.protocol is ssl.PROTOCOL_TLS_SERVER
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)

    def shake_hands(self, other: TlsEnd) -> None:
        """Take the next step of the handshake with the other end."""
        with contextlib.suppress(ssl.SSLWantReadError):
            self._tls.do_handshake()
        other._incoming.write(self._outgoing.read())

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if data:
            self._tls.write(data)
            self.below.write(self._outgoing.read())

    def data_received(self, data: bytes) -> None:
        self._incoming.write(data)
        try:
            plaintext = b"".join(self._records())
        except ssl.SSLError:  # corrupted on the way, with a valid checksum
            self.abort()
            return
        if plaintext:
            self.above.data_received(plaintext)

    def _records(self) -> Iterator[bytes]:
        with contextlib.suppress(ssl.SSLWantReadError):
            while record := self._tls.read(RECORD_BYTES):
                yield record


def encrypted(
    client: asyncio.Transport, server: asyncio.Transport, context: ssl.SSLContext
) -> tuple[TlsEnd, TlsEnd]:
    """Put TLS on both ends of a connection; ``context`` is the server's."""
    # The client has verified the real server already, to which this one only relays.
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    near, far = TlsEnd(client, trusting), TlsEnd(server, context)
    for _ in range(_HANDSHAKE_ROUNDS):
        near.shake_hands(far)
        far.shake_hands(near)
    return near, far
