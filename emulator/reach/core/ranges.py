"""Sets of ports and of IPv4 addresses, as ranges of integers."""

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
        return cls((first, last + 1) if first <= last else ())

    def __bool__(self) -> bool:
        return bool(self.bounds)

    def __or__(self, other: Ranges) -> Ranges:
        return _combine(operator.or_, self, other)

    def __and__(self, other: Ranges) -> Ranges:
        return _combine(operator.and_, self, other)

    def __sub__(self, other: Ranges) -> Ranges:
        return _combine(operator.gt, self, other)

    def has(self, number: int) -> bool:
        """Return whether a number is a member."""
        return bisect_right(self.bounds, number) % 2 == 1

    @property
    def first(self) -> int:
        """The smallest member."""
        return self.bounds[0]

    def spans(self) -> Iterator[tuple[int, int]]:
        """Yield the first and the last number of each range."""
        return zip(self.bounds[::2], (each - 1 for each in self.bounds[1::2]), strict=True)


NONE: Final = Ranges()


@functools.lru_cache(maxsize=MAX_CACHED)
def _combine(keep: Callable[[bool, bool], bool], one: Ranges, other: Ranges) -> Ranges:
    bounds: list[int] = []
    for point in sorted({*one.bounds, *other.bounds}):
        if keep(one.has(point), other.has(point)) != len(bounds) % 2:
            bounds.append(point)
    return Ranges(tuple(bounds))


def union(sets: Iterable[Ranges]) -> Ranges:
    """Return the numbers that are in any of the sets."""
    bounds: list[int] = []
    for first, last in sorted(span for each in sets for span in each.spans()):
        if bounds and first <= bounds[-1]:
            bounds[-1] = max(bounds[-1], last + 1)
        else:
            bounds += first, last + 1
    return Ranges(tuple(bounds))


def partition(whole: Ranges, sets: Iterable[Ranges]) -> list[Ranges]:
    """Split ``whole`` into the fewest parts that each set either contains or excludes."""
    toggles: dict[int, int] = {}
    for index, each in enumerate(dict.fromkeys((whole, *sets))):
        for point in each.bounds:
            toggles[point] = toggles.get(point, 0) | 1 << index
    parts: dict[int, list[int]] = {}
    inside, start = 0, 0
    for point, toggled in sorted(toggles.items()):
        if inside & 1:
            parts.setdefault(inside, []).extend((start, point))
        inside, start = inside ^ toggled, point
    return [Ranges(tuple(each)) for each in parts.values()]


# Ports


def port_number(protocol: str, port: int) -> int:
    """Return the member that represents a port; the protocol may be in upper case."""
    return PROTOCOLS.index(protocol.lower()) * _BLOCK + port


def port_of(number: int) -> tuple[Protocol, int]:
    """Return the protocol and the port that a member represents."""
    return PROTOCOLS[number // _BLOCK], number % _BLOCK


def ports(protocol: str, first: int = 1, last: int = _BLOCK - 1) -> Ranges:
    """Return a range of one protocol's ports, by default all of them."""
    return Ranges.span(port_number(protocol, max(first, 1)), port_number(protocol, last))


def one_port(protocol: str, port: int) -> Ranges:
    """Return a set with a single port."""
    return ports(protocol, port, port)


# What "all" means in a report: no SCTP packet can be sent.
ALL_PORTS: Final = ports("tcp") | ports("udp")
SCTP_PORTS: Final = ports("sctp")


def port_spans(found: Ranges) -> dict[str, list[tuple[int, int]]]:
    """Return the first and last port of each range, by protocol."""
    spans: dict[str, list[tuple[int, int]]] = {}
    for first, last in found.spans():
        spans.setdefault(port_of(first)[0], []).append((first % _BLOCK, last % _BLOCK))
    return spans


@functools.lru_cache(maxsize=MAX_CACHED)
def ports_text(found: Ranges) -> str:
    """Return text such as ``TCP 80,8000-8080, UDP 53``, or ``all ports``."""
    if found == ALL_PORTS:
        return "all ports"
    return ", ".join(
        f"{protocol.upper()} " + ",".join(f"{a}-{b}" if a < b else str(a) for a, b in spans)
        for protocol, spans in port_spans(found).items()
    )


# Addresses

ALL_ADDRESSES: Final = Ranges.span(0, (1 << 32) - 1)


def prefix(network: int, length: int) -> Ranges:
    """Return the addresses of an IPv4 prefix."""
    return Ranges.span(network, network + (1 << 32 - length) - 1)


def address_spans(found: Ranges) -> list[str]:
    """Return each range as an address, as a prefix, or as ``FIRST-LAST``."""
    texts = []
    for span in found.spans():
        first, last = map(IPv4Address, span)
        whole, *others = summarize_address_range(first, last)
        texts.append(f"{first}-{last}" if others else str(whole).removesuffix("/32"))
    return texts
