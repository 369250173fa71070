"""Encryption with a password: NaCl's boxes, as golang.org/x/crypto/nacl has them.

The key of a connection comes from two fresh key pairs and the password.  TCP messages and sleeve
packets share it, and each direction of each has separate nonces.
"""

from __future__ import annotations

import hashlib
from typing import Final

from nacl.bindings import crypto_secretbox, crypto_secretbox_open
from nacl.exceptions import CryptoError
from nacl.public import Box, PrivateKey, PublicKey

KEY_SIZE: Final = 32
# What a secretbox adds to its content.
OVERHEAD: Final = 16

_FROM_OPENER: Final = 0x80
_TCP: Final = 0x40


def public_key_of(private_key: bytes) -> bytes:
    """The Curve25519 public key."""
    return bytes(PrivateKey(private_key).public_key)


def session_key(private_key: bytes, their_public_key: bytes, password: bytes) -> bytes | None:
    """Return the key that both ends derive; None if the public key is invalid."""
    try:
        shared = Box(PrivateKey(private_key), PublicKey(their_public_key)).shared_key()
    except CryptoError, RuntimeError:
        return None
    return hashlib.sha256(shared + password).digest()


class Cipher:
    """One direction of a connection; ``by_opener`` if the end that opened the TCP connection sends.

    ``is_tcp`` is False for sleeve packets.
    """

    __slots__ = ("_key", "_nonce")

    def __init__(self, key: bytes, *, by_opener: bool, is_tcp: bool) -> None:
        self._key = key
        first = (_FROM_OPENER if by_opener else 0) | (_TCP if is_tcp else 0)
        self._nonce = bytes((first, *bytes(15)))

    def seal(self, data: bytes, sequence: int) -> bytes:
        """Encrypt; no two messages of one direction may have the same sequence number."""
        return crypto_secretbox(data, self._nonce + sequence.to_bytes(8, "big"), self._key)

    def open(self, data: bytes, sequence: int) -> bytes | None:
        """Decrypt; None for what was not sealed with this key and number."""
        try:
            return crypto_secretbox_open(data, self._nonce + sequence.to_bytes(8, "big"), self._key)
        except CryptoError, ValueError:
            return None
