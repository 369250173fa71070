"""Parses addresses and networks with the syntax and error messages of Calico's Go code."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Addr, Prefix, address_or_none, prefix_or_none, unmapped

if TYPE_CHECKING:
    from collections.abc import Iterable


def version_of(text: str) -> int:
    """Return the IP version of a valid address or network, without parsing it."""
    return 6 if ":" in text else 4


def nets_of_version(nets: Iterable[object] | None, version: int) -> tuple[str, ...]:
    """Return the networks of one IP version, as strings."""
    return tuple(net for net in map(str, nets or ()) if version_of(net) == version)


def bird_name(version: int) -> str:
    """Return the name of the BIRD daemon for an IP version."""
    return "bird" if version == 4 else "bird6"


def ip_or_none(text: str) -> Addr | None:
    """Parse an address of either family, or return None; ``::ffff:1.2.3.4`` is IPv4."""
    ip = address_or_none(text)
    return None if ip is None else unmapped(ip)


def read_ip(text: str) -> Addr:
    """Like ``ip_or_none``, but raises UsageError."""
    ip = ip_or_none(text)
    if ip is None:
        raise UsageError(f"invalid IP address: {text}")
    return ip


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


def cidr_or_none(text: str) -> Prefix | None:
    """Like ``read_cidr``, but returns None for invalid text."""
    try:
        return read_cidr(text)
    except UsageError:
        return None
