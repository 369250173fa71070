"""A node's link report: the serf tag ``links``, which lists its exceptional links.

The value is ``ok``, or a word for each kind of problem, such as ``down:127.5.1.3/d``.  A word lists
blocks of member addresses, separated by commas.  A block is its first address and a hexadecimal
bitmap whose lowest bit is that address, so the example names 127.5.1.3, .5 and .6.  Consecutive
addresses cost a quarter of a byte each, and 300 nodes need 90 of the 512 bytes of a Meta.

With the metric ``latency``, a last word has the measurable round trips, in milliseconds and in the
order of its addresses: ``rtt-40-7:127.5.1.3/5`` gives 40 ms for 127.5.1.3, and 7 ms for .5.  With
none to list, ``rtt:0.0.0.0/0`` still shows the metric.

If a node's other tags leave no room for this one, only its peers report the problems of its links.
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
    from collections.abc import Collection, Iterator, Mapping, Sequence

# A longer run of zeros in a bitmap costs more than the address of a new block.
MAX_GAP: Final = 64
# Longer round trips count as this one, which bounds their digits and the cost of a path.
MAX_ROUND_TRIP_MS: Final = 9999
_ROUND_TRIPS: Final = "rtt"
_EMPTY_BLOCK: Final = "0.0.0.0/0"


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
    # Small packets pass the tunnel, but full-sized ones do not: an MTU black hole.
    NO_LARGE_PACKETS = "no-large-packets"


class Report(NamedTuple):
    """The addresses of the neighbors with each problem.

    ``slow`` links stay in use, and only extend the time to refute a suspicion.  ``flapping`` links
    and those with ``no_large_packets`` are also listed as ``lossy``, which decides the paths;
    their own words only name the reason.
    ``round_trips`` has milliseconds by address, and is None if the node does not route by latency.
    """

    down: frozenset[int] = frozenset()
    lossy: frozenset[int] = frozenset()
    no_tunnel: frozenset[int] = frozenset()
    no_forwarding: frozenset[int] = frozenset()
    slow: frozenset[int] = frozenset()
    flapping: frozenset[int] = frozenset()
    no_large_packets: frozenset[int] = frozenset()
    round_trips: Mapping[int, int] | None = None

    def groups(self) -> dict[str, frozenset[int]]:
        """Return the sets of addresses, by the names of their fields."""
        return dict(zip(self._fields[:-1], self[:-1], strict=True))

    @property
    def is_empty(self) -> bool:
        """True if all links work."""
        return not any(self[:-1])

    def problems(self) -> dict[int, LinkProblem]:
        """Return the problem of each listed address."""
        groups = self.groups()
        return {
            address: problem
            for problem in LinkProblem
            for address in sorted(groups[problem.name.lower()])
        }

    def avoids(self, address: int) -> bool:
        """True if the link to this address should not carry packets."""
        return address in self.down or address in self.lossy or address in self.no_tunnel


NO_PROBLEMS: Final = Report()
# The word for each set of addresses in a report.
_WORDS: Final = tuple(name.replace("_", "-") for name in NO_PROBLEMS.groups())


@functools.lru_cache(MAX_PARSED)
def parse_report(meta: bytes) -> Report | None:
    """Return the report in a member's Meta, or None if it has no valid one."""
    try:
        text = parse_tags(meta).get(LINKS)
        if text is None:
            return None
        return NO_PROBLEMS if text == ALL_LINKS_OK else _parse_words(text)
    except GossipMessageError, UsageError, ValueError:
        return None


def with_report(meta: bytes, report: Report, own: int = 0) -> bytes:
    """Return ``meta`` with as much of the report as fits; the other tags have precedence.

    ``own`` is the address of the reporting node.
    """
    tags = parse_tags(meta)
    tags.pop(LINKS, None)
    for words in _ever_shorter_forms(report, own):
        extended = emit_tags({**tags, LINKS: " ".join(words) or ALL_LINKS_OK})
        if len(extended) <= MAX_META:
            return extended
    return emit_tags(tags)


def _ever_shorter_forms(report: Report, own: int) -> Iterator[list[str]]:
    """Yield the words of a report, and then those that remain as less and less fits.

    The other end of a link that is left out can still report it.  A round trip that neither end
    lists would make a slow link attract traffic, so a node lists at least its half of them, or
    else withdraws from routing by latency.
    """
    groups = zip(_WORDS, report.groups().values(), strict=True)
    entries = [(word, address) for word, group in groups for address in sorted(group)]
    problems = _format_problems(entries)
    if report.round_trips is not None:
        yield [*problems, _format_round_trips(report.round_trips)]
        half = {peer: ms for peer, ms in report.round_trips.items() if _must_list(own, peer)}
        yield [*problems, _format_round_trips(half)]
    yield problems
    while entries:
        del entries[-1 - len(entries) // 16 :]
        yield _format_problems(entries)


def _must_list(own: int, peer: int) -> bool:
    """True for exactly one end of each link, and for about half of the links of each node."""
    return (own < peer) == ((own + peer) % 2 == 0)


def _format_problems(entries: Sequence[tuple[str, int]]) -> list[str]:
    words = []
    for kind in _WORDS:
        addresses = [address for word, address in entries if word == kind]
        if addresses:
            words.append(f"{kind}:{','.join(_format_blocks(addresses))}")
    return words


def _format_round_trips(round_trips: Mapping[int, int]) -> str:
    numbers = "".join(f"-{min(ms, MAX_ROUND_TRIP_MS)}" for _, ms in sorted(round_trips.items()))
    blocks = ",".join(_format_blocks(round_trips)) if round_trips else _EMPTY_BLOCK
    return f"{_ROUND_TRIPS}{numbers}:{blocks}"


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
    """Read the words of a report; those of an unknown kind have no effect."""
    found: dict[str, frozenset[int]] = {}
    round_trips = None
    for word in text.split(" "):
        kind, blocks = word.split(":")
        addresses = [address for block in blocks.split(",") for address in _parse_block(block)]
        name, *numbers = kind.split("-")
        if name == _ROUND_TRIPS:
            times = (min(int(number), MAX_ROUND_TRIP_MS) for number in numbers)
            round_trips = dict(zip(addresses, times, strict=True))
        else:
            found[kind] = frozenset(addresses)
    return Report._make([*(found.get(kind, frozenset()) for kind in _WORDS), round_trips])


def _parse_block(block: str) -> Iterator[int]:
    address, digits = block.split("/")
    first, bitmap = parse_ip(address), int(digits, 16)
    return (first + bit for bit in range(bitmap.bit_length()) if bitmap >> bit & 1)
