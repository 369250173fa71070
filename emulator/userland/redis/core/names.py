"""Formats clients and arguments for the log and for replies."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.client import Client


def replica_name(client: Client) -> str:
    """``10.2.59.13:6379``, with the port at which the replica listens."""
    port = client.replica.port if client.replica else 0
    host, _, connected = client.address.rpartition(":")
    return f"{host}:{port or connected}"


_NAMED: Final = {
    ord("\n"): "\\n", ord("\r"): "\\r", ord("\t"): "\\t", ord("\a"): "\\a", ord("\b"): "\\b",
    ord('"'): '\\"', ord("\\"): "\\\\",
}  # fmt: skip


def quoted(word: bytes) -> str:
    r"""A word as Redis shows it: ``"a\n\x00"``."""
    shown = (
        _NAMED.get(byte) or (chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}") for byte in word
    )
    return f'"{"".join(shown)}"'


def human_size(size: int) -> str:
    """``1.50K``, as INFO writes sizes."""
    if size < 1024:
        return f"{size}B"
    for unit in "KMG":
        size_in_unit = size / 1024 ** ("KMG".index(unit) + 1)
        if size_in_unit < 1024 or unit == "G":
            return f"{size_in_unit:.2f}{unit}"
    raise AssertionError(size)
