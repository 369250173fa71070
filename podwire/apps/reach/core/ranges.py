"""Sets of ports and of IPv4 addresses, as ranges of integers.

A set is stored as the ascending numbers at which membership changes.  The ports 80, 81 and 443 are
``Ranges((80, 82, 443, 444))``.  Equal sets have equal bounds, so they can be keys and be cached.

The ports of all protocols share one number line, on which each protocol has a block of 65,536
numbers: TCP port 53 is 53, and UDP port 53 is 65,589.  A *number* is a position on this line, and a
*port* is what a packet has.  ``port_number`` and ``port_of`` convert between the two.
"""

from __future__ import annotations

import functools
import operator
from bisect import bisect_right
from ipaddress import IPv4Address, summarize_address_range
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

Protocol = Literal["tcp", "udp", "sctp"]
# The ports of each protocol have their own block of numbers.
PROTOCOLS: Final[tuple[Protocol, ...]] = ("tcp", "udp", "sctp")
_BLOCK: Final = 1 << 16
# Most pairs of workloads combine the same few sets.
MAX_CACHED: Final = 1 << 16


class Ranges(NamedTuple):
    """The numbers from each even bound up to the next bound, which is excluded."""

    bounds: tuple[int, ...] = ()

    @classmethod
    def span(cls, first: int, last: int) -> Ranges:
        """Return the numbers from ``first`` to ``last``, inclusive."""
        if first > last:
            return cls()
        return cls((first, last + 1))

    @classmethod
    def single(cls, number: int) -> Ranges:
        """Return a set with one number."""
        return cls((number, number + 1))

    def __bool__(self) -> bool:
        return bool(self.bounds)

    def __or__(self, other: Ranges) -> Ranges:
        return _combine(operator.or_, self, other)

    def __and__(self, other: Ranges) -> Ranges:
        return _combine(operator.and_, self, other)

    def __sub__(self, other: Ranges) -> Ranges:
        return _combine(_only_in_first, self, other)

    def has(self, number: int) -> bool:
        """Return whether a number is a member."""
        return bisect_right(self.bounds, number) % 2 == 1

    @property
    def first(self) -> int:
        """The smallest member."""
        return self.bounds[0]

    def spans(self) -> Iterator[tuple[int, int]]:
        """Yield the first and the last number of each range."""
        for index in range(0, len(self.bounds), 2):
            yield self.bounds[index], self.bounds[index + 1] - 1

    def limits(self) -> Iterator[int]:
        """Yield each number that is the first or the last one of a range."""
        for span in self.spans():
            yield from span


NONE: Final = Ranges()


def _only_in_first(is_in_first: bool, is_in_second: bool) -> bool:
    return is_in_first and not is_in_second


@functools.lru_cache(maxsize=MAX_CACHED)
def _combine(keep: Callable[[bool, bool], bool], one: Ranges, other: Ranges) -> Ranges:
    """Return the numbers that ``keep`` accepts, given their membership in the two sets."""
    bounds = []
    is_inside = False
    for bound in sorted({*one.bounds, *other.bounds}):
        if keep(one.has(bound), other.has(bound)) != is_inside:
            bounds.append(bound)
            is_inside = not is_inside
    return Ranges(tuple(bounds))


def union(sets: Iterable[Ranges]) -> Ranges:
    """Return the numbers that are in any of the sets."""
    spans: list[tuple[int, int]] = []
    for members in sets:
        spans += members.spans()
    bounds: list[int] = []
    for first, last in sorted(spans):
        if bounds and first <= bounds[-1]:
            bounds[-1] = max(bounds[-1], last + 1)
        else:
            bounds += first, last + 1
    return Ranges(tuple(bounds))


def partition(whole: Ranges, sets: Iterable[Ranges]) -> list[Ranges]:
    """Split ``whole`` into the fewest parts that each set either contains or excludes.

    For example, the sets 3-6 and 5-6 split 1-9 into three parts: 1-2 with 7-9, then 3-4, and 5-6.
    """
    # Each distinct set has one bit, which flips at each of its bounds.  ``whole`` has the lowest.
    flips: dict[int, int] = {}
    for index, members in enumerate(dict.fromkeys((whole, *sets))):
        for bound in members.bounds:
            flips[bound] = flips.get(bound, 0) | (1 << index)
    # From left to right, ``membership`` has the bits of the sets that contain ``start``.
    parts: dict[int, list[int]] = {}
    membership = start = 0
    for bound, flipped in sorted(flips.items()):
        is_in_whole = membership & 1
        if is_in_whole:
            parts.setdefault(membership, []).extend((start, bound))
        membership ^= flipped
        start = bound
    return [Ranges(tuple(bounds)) for bounds in parts.values()]


# Ports


def port_number(protocol: str, port: int) -> int:
    """Return the number that represents a port; the protocol may be in upper case."""
    return PROTOCOLS.index(protocol.lower()) * _BLOCK + port


def port_of(number: int) -> tuple[Protocol, int]:
    """Return the protocol and the port that a number represents."""
    return PROTOCOLS[number // _BLOCK], number % _BLOCK


def ports(protocol: str, first: int = 1, last: int = _BLOCK - 1) -> Ranges:
    """Return a range of one protocol's ports, by default all of them."""
    return Ranges.span(port_number(protocol, max(first, 1)), port_number(protocol, last))


def one_port(protocol: str, port: int) -> Ranges:
    """Return a set with a single port."""
    return ports(protocol, port, port)


TCP_PORTS: Final = ports("tcp")
SCTP_PORTS: Final = ports("sctp")
# What "all" means in a report: no SCTP packet can be sent.
ALL_PORTS: Final = TCP_PORTS | ports("udp")


def port_spans(numbers: Ranges) -> dict[str, list[tuple[int, int]]]:
    """Return the first and last port of each range, by protocol."""
    spans: dict[str, list[tuple[int, int]]] = {}
    for first, last in numbers.spans():
        protocol, first_port = port_of(first)
        spans.setdefault(protocol, []).append((first_port, last % _BLOCK))
    return spans


@functools.lru_cache(maxsize=MAX_CACHED)
def ports_text(numbers: Ranges) -> str:
    """Return text such as ``TCP 80,8000-8080, UDP 53``, or ``all ports``."""
    if numbers == ALL_PORTS:
        return "all ports"
    by_protocol = []
    for protocol, spans in port_spans(numbers).items():
        texts = [_span_text(first, last) for first, last in spans]
        by_protocol.append(f"{protocol.upper()} {','.join(texts)}")
    return ", ".join(by_protocol)


def _span_text(first: int, last: int) -> str:
    return str(first) if first == last else f"{first}-{last}"


# Addresses

ALL_ADDRESSES: Final = Ranges.span(0, (1 << 32) - 1)


def prefix(network: int, length: int) -> Ranges:
    """Return the addresses of an IPv4 prefix."""
    size = 1 << (32 - length)
    return Ranges.span(network, network + size - 1)


def address_spans(addresses: Ranges) -> list[str]:
    """Return each range as an address, as a prefix, or as ``FIRST-LAST``."""
    texts = []
    for span in addresses.spans():
        first, last = map(IPv4Address, span)
        prefixes = list(summarize_address_range(first, last))
        if len(prefixes) == 1:
            texts.append(str(prefixes[0]).removesuffix("/32"))
        else:
            texts.append(f"{first}-{last}")
    return texts
