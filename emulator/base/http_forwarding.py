"""Decides which headers an HTTP proxy passes on (RFC 9110 section 7.6.1).

Every proxy filters both directions here, and does so before it adds its own headers, which a
client could otherwise remove by naming them in ``Connection``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

# These describe one connection.  Content-Length is among them because each hop frames its own body.
HOP_BY_HOP: Final = frozenset(
    (
        "connection",
        "content-length",
        "keep-alive",
        "proxy-authenticate",
        "proxy-authorization",
        "proxy-connection",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    )
)


class Forwarding(NamedTuple):
    """How one proxy treats one direction; the defaults are the standard's.  Names are lowercase."""

    # Further headers that the proxy consumes or sets itself.
    drops: Collection[str] = ()
    # Hop-by-hop headers that it passes on nevertheless.
    passes: Collection[str] = ()
    # If not None, it passes no other headers than these.
    only: Collection[str] | None = None
    # Whether it also drops the headers that Connection names.
    obeys_connection: bool = True
    # Whether it spells names as Go does.
    canonical_names: bool = False

    def apply(self, headers: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
        """Return the headers for the next hop, in order, including empty and repeated ones."""
        received = [*headers]
        dropped = {*HOP_BY_HOP}
        if self.obeys_connection:
            # Host is part of the request's address, not an option of the connection.
            dropped |= connection_options(received) - {"host"}
        dropped.difference_update(self.passes)
        dropped.update(self.drops)
        kept = [(name, value) for name, value in received if name.lower() not in dropped]
        if self.only is not None:
            kept = [(name, value) for name, value in kept if name.lower() in self.only]
        if self.canonical_names:
            return [(canonical_name(name), value) for name, value in kept]
        return kept


def connection_options(headers: Iterable[tuple[str, str]]) -> set[str]:
    """Return the lowercase words of all Connection headers."""
    options: set[str] = set()
    for name, value in headers:
        if name.lower() == "connection":
            options.update(word.strip(" \t").lower() for word in value.split(","))
    return options


def canonical_name(name: str) -> str:
    """Spell a header's name as Go does: only the letters at its start and after ``-`` are upper."""
    return "-".join(word.capitalize() for word in name.split("-"))
