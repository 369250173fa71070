"""The hashes of ``auth_basic_user_file``, compared with those that other programs wrote."""

from __future__ import annotations

import bcrypt
import pytest

from podwire.emulator.userland.nginx.core.passwords import is_supported, matches, read_users

# From ``openssl passwd`` and ``openssl sha1``.
HASHES = [
    ("", "$apr1$s0lt$nmbfGG7fjyMhvNDESTani1"),
    ("", "$1$s0lt$ewklM5bXXbGDi0Vcbtj9./"),
    ("a", "$apr1$s1lt$XViyWxbDaGeEn/QAnk4do/"),
    ("a", "$1$s1lt$T2uP0Vg1kMaYljN5rbIJC0"),
    ("sixteen-letters!", "$apr1$s16lt$/L.PiWAgg/Pvr1M2ctADV0"),
    ("sixteen-letters!", "$1$s16lt$MUHwTg07SgKBgJpJsO4TU0"),
    ("a password of more than 32 bytes, é", "$apr1$s35lt$1AvqGjCZnpRs6c42Zpm7P0"),
    ("a password of more than 32 bytes, é", "$1$s35lt$IM22fMmucYX65W0eD4x/G/"),
    ("bar", "{SHA}Ys23Ag/5IOWqZCw9QGaVDdHwH00="),
    ("bar", "{SSHA}aTajYe2SJsRWrbKsIV9ZttXLp9RzYWx0"),
    ("bar", "{PLAIN}bar"),
]


@pytest.mark.parametrize(("password", "hashed"), HASHES)
def test_only_the_password_matches_its_hash(password: str, hashed: str) -> None:
    assert is_supported(hashed.encode())
    assert matches(password.encode(), hashed.encode())
    assert not matches(f"{password}x".encode(), hashed.encode())


def test_bcrypt_has_the_prefix_of_htpasswd() -> None:
    hashed = bcrypt.hashpw(b"bar", bcrypt.gensalt(4)).replace(b"$2b$", b"$2y$")
    assert is_supported(hashed)
    assert matches(b"bar", hashed)
    assert not matches(b"x" * 100, hashed)
    assert not is_supported(hashed.replace(b"$04$", b"$31$"))


@pytest.mark.parametrize("hashed", [b"", b"bar", b"$6$salt$hash", b"{SHA}a", b"$apr1$salt$short"])
def test_other_hashes_are_not_supported(hashed: bytes) -> None:
    assert not is_supported(hashed)


def test_comments_and_later_entries_are_ignored() -> None:
    assert read_users(b"#a:1\nb:2:remark\r\nb:3\nc\n") == {b"b": b"2"}
