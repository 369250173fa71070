"""Parses addresses and networks with the syntax and error messages of Calico's Go code."""

from __future__ import annotations

import functools

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Addr, Prefix, address_or_none, prefix_or_none, unmapped


def version_of(text: str) -> int:
    """Return the IP version of a valid address or network, without parsing it."""
    return 6 if ":" in text else 4


def bird_name(version: int) -> str:
    """Return the name of the BIRD daemon for an IP version."""
    return "bird" if version == 4 else "bird6"


def read_ip(text: str) -> Addr:
    """Parse an address of either family; ``::ffff:1.2.3.4`` is IPv4.  Raises UsageError."""
    ip = address_or_none(text)
    if ip is None:
        raise UsageError(f"invalid IP address: {text}")
    return unmapped(ip)


# Cached, because keys and values name the same blocks repeatedly; errors are not cached.
@functools.lru_cache(maxsize=8192)
def read_cidr(text: str, *, strict: bool = False) -> Prefix:
    """Parse ``address/length``, or a single address.  Raises UsageError.

    With ``strict`` host bits are an error; otherwise they are cleared.
    """
    prefix = prefix_or_none(text, strict=strict)
    if prefix is None:
        raise UsageError(f"invalid CIDR address: {text}")
    return prefix
