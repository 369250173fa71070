"""Parses addresses and networks with the syntax and error messages of Calico's Go code.

The emulated kernel supports IPv4 only; IPAM, resources and policies may contain IPv6, too.
"""

from __future__ import annotations

import functools

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Addr, Prefix, address_or_none, prefix_or_none, unmapped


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
