"""Verifies a password against an entry of ``auth_basic_user_file``; pure."""

from __future__ import annotations

import base64
import functools
import hashlib
import re
from typing import Final

# A request stalls its node while bcrypt runs: about a quarter of a second at this cost.
MAX_BCRYPT_COST: Final = 12
MAX_CACHED_RESULTS: Final = 256
SCHEMES: Final = f"apr1, MD5 crypt, bcrypt up to cost {MAX_BCRYPT_COST}, SHA, SSHA or PLAIN"
_BCRYPT_PASSWORD_BYTES: Final = 72
_BCRYPT: Final = re.compile(rb"\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{21}[.Oeu][./A-Za-z0-9]{31}")
_MD5_CRYPT: Final = re.compile(rb"(\$apr1\$|\$1\$)([^$]{0,8})\$([./A-Za-z0-9]{22})")
_SHA: Final = re.compile(
    rb"\{(S?)SHA\}((?:[+/A-Za-z0-9]{4})+(?:[+/A-Za-z0-9]{2}==|[+/A-Za-z0-9]{3}=)?)"
)
_PLAIN: Final = b"{PLAIN}"
_CRYPT_DIGITS: Final = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
# The bytes of MD5 crypt's digest, from the most significant one of the encoded number.
_MD5_ORDER: Final = (11, 4, 10, 5, 3, 9, 15, 2, 8, 14, 1, 7, 13, 0, 6, 12)


def read_users(text: bytes) -> dict[bytes, bytes]:
    """Return the hash of each user; of two entries for a user, the first one applies."""
    users: dict[bytes, bytes] = {}
    for line in text.splitlines():
        user, colon, rest = line.partition(b":")
        if colon and not line.startswith(b"#"):
            users.setdefault(user, rest.partition(b":")[0])
    return users


def is_supported(hashed: bytes) -> bool:
    """Return whether a hash is well formed, and of one of the ``SCHEMES``."""
    if found := _BCRYPT.fullmatch(hashed):
        return 4 <= int(found[1]) <= MAX_BCRYPT_COST
    return hashed.startswith(_PLAIN) or bool(_MD5_CRYPT.fullmatch(hashed) or _SHA.fullmatch(hashed))


@functools.lru_cache(MAX_CACHED_RESULTS)
def matches(password: bytes, hashed: bytes) -> bool:
    """Return whether a supported hash is that of a password."""
    if hashed.startswith(_PLAIN):
        return hashed.removeprefix(_PLAIN) == password
    if found := _MD5_CRYPT.fullmatch(hashed):
        return _md5_crypt(password, found[1], found[2]) == found[3]
    if found := _SHA.fullmatch(hashed):
        decoded = base64.b64decode(found[2])
        salt = decoded[20:] if found[1] else b""
        return hashlib.sha1(password + salt, usedforsecurity=False).digest() + salt == decoded
    # Imported here because few configurations need it.
    import bcrypt

    return bcrypt.checkpw(password[:_BCRYPT_PASSWORD_BYTES], hashed)


def _md5(*parts: bytes) -> bytes:
    return hashlib.md5(b"".join(parts), usedforsecurity=False).digest()


def _md5_crypt(password: bytes, magic: bytes, salt: bytes) -> bytes:
    """Return the encoded digest of FreeBSD's MD5 crypt, of which apr1 changes only the magic."""
    length = len(password)
    filler = (_md5(password, salt, password) * (length // 16 + 1))[:length]
    bits = (b"\0" if length >> bit & 1 else password[:1] for bit in range(length.bit_length()))
    digest = _md5(password, magic, salt, filler, *bits)
    for step in range(1000):
        first, last = (password, digest) if step % 2 else (digest, password)
        digest = _md5(first, salt if step % 3 else b"", password if step % 7 else b"", last)
    number = int.from_bytes(bytes(digest[index] for index in _MD5_ORDER))
    return bytes(_CRYPT_DIGITS[number >> 6 * place & 63] for place in range(22))
