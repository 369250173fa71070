"""Encryption of packets and streams: AES-GCM with keys that can change while a cluster runs.

The primary key encrypts, and every key of the ring is tried to decrypt.  So a new key is installed
on all members, then made primary, and then the old one is removed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.packets import NONCE_SIZE, OVERHEAD, PADDED, UNPADDED
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

KEY_SIZES: Final = (16, 24, 32)
BLOCK: Final = 16


class KeyRing:
    """The keys of a cluster, the primary one first.  ``nonce(size)`` gives random octets."""

    def __init__(self, keys: Sequence[bytes], nonce: Callable[[int], bytes]) -> None:
        if not keys:
            raise UsageError("a keyring needs at least one key")
        self._nonce = nonce
        self._ciphers: dict[bytes, AESGCM] = {}
        for key in keys:
            self.install(key)

    @property
    def keys(self) -> tuple[bytes, ...]:
        """All keys, the primary one first."""
        return tuple(self._ciphers)

    @property
    def overhead(self) -> int:
        """By how much ``seal`` makes data longer."""
        return OVERHEAD

    def install(self, key: bytes) -> None:
        """Add a key for decryption; a key that is already installed keeps its position."""
        if len(key) not in KEY_SIZES:
            raise UsageError("key size must be 16, 24 or 32 bytes")
        self._ciphers.setdefault(key, AESGCM(key))

    def use(self, key: bytes) -> None:
        """Make an installed key the primary one."""
        if key not in self._ciphers:
            raise UsageError("requested key is not in the keyring")
        self._ciphers = {key: self._ciphers.pop(key), **self._ciphers}

    def remove(self, key: bytes) -> None:
        """Forget a key; one that is absent is no error."""
        if key == self.keys[0]:
            raise UsageError("removing the primary key is not allowed")
        self._ciphers.pop(key, None)

    def seal(self, data: bytes, extra: bytes) -> bytes:
        """Encrypt; ``extra`` is protected too, but not in what is returned."""
        nonce = self._nonce(NONCE_SIZE)
        primary = next(iter(self._ciphers.values()))
        return bytes((UNPADDED,)) + nonce + primary.encrypt(nonce, data, extra)

    def open(self, data: bytes, extra: bytes) -> bytes:
        """Undo ``seal``; GossipMessageError if no key fits."""
        if len(data) < OVERHEAD or data[0] not in (PADDED, UNPADDED):
            raise GossipMessageError("the message is not encrypted, but this cluster has a key")
        nonce, sealed = data[1 : 1 + NONCE_SIZE], data[1 + NONCE_SIZE :]
        for cipher in self._ciphers.values():
            try:
                plain = cipher.decrypt(nonce, sealed, extra)
            except InvalidTag:
                continue
            return _without_padding(plain) if data[0] == PADDED else plain
        raise GossipMessageError("no installed key could decrypt it")


def _without_padding(data: bytes) -> bytes:
    size = data[-1] if data else 0
    if not 0 < size <= BLOCK or data[-size:] != bytes((size,)) * size:
        raise GossipMessageError("invalid padding in encrypted data")
    return data[:-size]
