"""The order in which programs try the addresses of a name (RFC 6724 section 6).

musl and Go use the policy table of RFC 6724, where IPv4 precedes unique local addresses
(fd00::/8).  glibc's default follows the older RFC 3484, which prefers all native IPv6.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import (
    IP_MAX,
    Prefix,
    address_or_none,
    is_loopback,
    mapped,
    needs_scope,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

# A prefix, its label, and its precedence in RFC 6724 and in glibc; the first match applies.
_POLICY: Final = tuple(
    (Prefix.parse_any(prefix), label, current, old)
    for prefix, label, current, old in (
        ("::1/128", 0, 50, 50),
        ("::ffff:0:0/96", 4, 35, 10),
        ("2002::/16", 2, 30, 30),
        ("2001::/32", 5, 5, 40),
        ("fc00::/7", 13, 3, 40),
        ("::/0", 1, 40, 40),
    )
)
_IPV4_LINK_LOCAL: Final = Prefix.parse("169.254.0.0/16")


def sort_addresses(
    addresses: Iterable[str], source_of: Callable[[int], int | None], libc: str
) -> list[str]:
    """Sort by rules 1, 2, 5, 6 and 8; equal addresses keep the order of the name server.

    ``source_of`` returns the source address for a destination, or None without a route.
    """

    def policy(ip: int) -> tuple[int, int]:
        _, label, current, old = next(row for row in _POLICY if mapped(ip) in row[0])
        return label, old if libc == "glibc" else current

    def rank(text: str) -> tuple[bool, bool, bool, int, bool]:
        ip = address_or_none(text)
        if ip is None:
            return False, False, False, 0, False
        label, precedence = policy(ip)
        source, is_local = source_of(ip), _has_link_scope(ip)
        if source is None:
            return False, False, False, precedence, is_local
        same_scope = _has_link_scope(source) == is_local
        return True, same_scope, policy(source)[0] == label, precedence, is_local

    return sorted(addresses, key=rank, reverse=True)


def _has_link_scope(ip: int) -> bool:
    return is_loopback(ip) or (needs_scope(ip) if ip > IP_MAX else ip in _IPV4_LINK_LOCAL)
