"""A node's link report: the serf tag ``links``, which lists the links that do not work.

The value is ``ok``, or a word for each kind of problem, such as ``down:127.5.1.3/d``.  A word lists
blocks of member addresses, separated by commas.  A block is its first address and a hexadecimal
bitmap whose lowest bit is that address, so the example names 127.5.1.3, .5 and .6.  Consecutive
addresses cost a quarter of a byte each, and 300 nodes need 90 of the 512 bytes of a Meta.

A node without the tag is of an earlier release, and does not take part in link-state routing.
"""

from __future__ import annotations

import enum
import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.messages import MAX_META
from podwire.agents.gossip.core.tags import ALL_LINKS_OK, LINKS, MAX_PARSED, emit_tags, parse_tags
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

# A longer run of zeros in a bitmap costs more than the address of a new block.
MAX_GAP: Final = 64


class LinkProblem(enum.StrEnum):
    """Why a node avoids a neighbor."""

    # No ping is answered.
    DOWN = "down"
    # A significant share of the pings is lost.
    LOSSY = "lossy"
    # Gossip passes, but packets in the tunnel do not.
    NO_TUNNEL = "no-tunnel"
    # The link works, but the neighbor does not relay packets.
    NO_FORWARDING = "no-forwarding"
    # The link has failed repeatedly, and has not been stable for long since.
    FLAPPING = "flapping"


class Report(NamedTuple):
    """The addresses of the neighbors with each problem.

    ``slow`` links stay in use, and only extend the time to refute a suspicion.  ``flapping`` links
    are also listed as ``lossy``, so nodes that do not know the word compute the same paths.
    """

    down: frozenset[int] = frozenset()
    lossy: frozenset[int] = frozenset()
    no_tunnel: frozenset[int] = frozenset()
    no_forwarding: frozenset[int] = frozenset()
    slow: frozenset[int] = frozenset()
    flapping: frozenset[int] = frozenset()

    @property
    def is_empty(self) -> bool:
        """True if all links work."""
        return not any(self)

    def problems(self) -> dict[int, LinkProblem]:
        """Return the problem of each listed address."""
        groups = (self.down, self.lossy, self.no_tunnel, self.no_forwarding, self.flapping)
        return {
            address: problem
            for problem, addresses in zip(LinkProblem, groups, strict=True)
            for address in sorted(addresses)
        }

    def avoids(self, address: int) -> bool:
        """True if the link to this address should not carry packets."""
        return address in self.down or address in self.lossy or address in self.no_tunnel


NO_PROBLEMS: Final = Report()
# The word for each field of a report.
_WORDS: Final = tuple(name.replace("_", "-") for name in Report._fields)


@functools.lru_cache(MAX_PARSED)
def parse_report(meta: bytes) -> Report | None:
    """Return the report in a member's Meta, or None if it has no valid one."""
    try:
        text = parse_tags(meta).get(LINKS)
        if text is None:
            return None
        return NO_PROBLEMS if text == ALL_LINKS_OK else _parse_words(text)
    except (GossipMessageError, UsageError, ValueError):
        return None


def with_report(meta: bytes, report: Report) -> bytes:
    """Return ``meta`` with as much of the report as fits; the other tags have precedence.

    The other end of a link that is left out can still report it.
    """
    tags = parse_tags(meta)
    tags.pop(LINKS, None)
    entries = [
        (word, each) for word, group in zip(_WORDS, report, strict=True) for each in sorted(group)
    ]
    while True:
        extended = emit_tags({**tags, LINKS: _format_words(entries) or ALL_LINKS_OK})
        if len(extended) <= MAX_META:
            return extended
        if not entries:
            return emit_tags(tags)
        del entries[-1 - len(entries) // 16 :]


def _format_words(entries: Sequence[tuple[str, int]]) -> str:
    words = []
    for kind in _WORDS:
        addresses = [address for word, address in entries if word == kind]
        if addresses:
            words.append(f"{kind}:{','.join(_format_blocks(addresses))}")
    return " ".join(words)


def _format_blocks(addresses: Collection[int]) -> Iterator[str]:
    first = last = min(addresses)
    bitmap = 0
    for address in sorted(addresses):
        if address - last > MAX_GAP:
            yield f"{format_ip(first)}/{bitmap:x}"
            first, bitmap = address, 0
        bitmap |= 1 << (address - first)
        last = address
    yield f"{format_ip(first)}/{bitmap:x}"


def _parse_words(text: str) -> Report:
    """Read the words of a report, and skip problems that a later release may add."""
    found: dict[str, frozenset[int]] = {}
    for word in text.split(" "):
        kind, blocks = word.split(":")
        found[kind] = frozenset(
            address for block in blocks.split(",") for address in _parse_block(block)
        )
    return Report(*(found.get(kind, frozenset()) for kind in _WORDS))


def _parse_block(block: str) -> Iterator[int]:
    address, digits = block.split("/")
    first, bitmap = parse_ip(address), int(digits, 16)
    return (first + bit for bit in range(bitmap.bit_length()) if bitmap >> bit & 1)
