"""Chooses the next address of the host-local plugin (pure).

Source: containernetworking/plugins, plugins/ipam/host-local/backend/allocator: the next free one
after the last reserved address, wrapping at the end, without the gateway.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.cni.errors import CniError
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, parse_address

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping


class Range(NamedTuple):
    """One address range; ``start`` and ``end`` are inclusive."""

    subnet: Prefix
    start: int
    end: int
    gateway: int

    @classmethod
    def parse(cls, conf: Mapping[str, Any]) -> Range:
        """Read ``{"subnet", "rangeStart", "rangeEnd", "gateway"}``; raises CniError."""
        bounds = (str(conf.get(key) or "") for key in ("rangeStart", "rangeEnd", "gateway"))
        return _range(str(conf.get("subnet", "")), *bounds)

    def contains(self, ip: int) -> bool:
        """True if ``ip`` is in the range."""
        return self.start <= ip <= self.end

    def __str__(self) -> str:
        return f"{format_ip(self.start)}-{format_ip(self.end)}"


@functools.lru_cache(maxsize=16)  # all pods of a node are given addresses of one or two
def _range(subnet_text: str, start_text: str, end_text: str, gateway_text: str) -> Range:
    try:
        subnet = Prefix.parse_any(subnet_text, strict=False)
        if subnet.length > subnet.width - 2:
            raise CniError(f"Network {subnet} too small to allocate from")
        # IPv6 has no broadcast address.
        first, last = subnet.network + 1, subnet.broadcast - (subnet.version == 4)
        start = parse_address(start_text) if start_text else first
        end = parse_address(end_text) if end_text else last
        gateway = parse_address(gateway_text) if gateway_text else first
    except UsageError as error:
        raise CniError(f"invalid range: {error}") from None
    for name, ip in (("RangeStart", start), ("RangeEnd", end)):
        if ip not in subnet:
            raise CniError(f"{name} {format_ip(ip)} not in network {subnet}")
    return Range(subnet, start, end, gateway)


RangeSet = tuple[Range, ...]


def parse_range_sets(ipam: Mapping[str, Any]) -> tuple[RangeSet, ...]:
    """Return the range sets of an ipam section; a container gets one address of each.

    The old form (``subnet``) precedes those of the new one (``ranges``).
    """
    listed = [*([[ipam]] if ipam.get("subnet") else ()), *(ipam.get("ranges") or ())]
    if not listed or not all(listed):
        raise CniError("no IP ranges specified")
    sets = tuple(tuple(map(Range.parse, each)) for each in listed)
    for number, ranges in enumerate(sets):
        if any(part.subnet.version != ranges[0].subnet.version for part in ranges):
            raise CniError(f"invalid range set {number}: mixed address families")
    return sets


def candidates(ranges: RangeSet, last_reserved: int | None) -> Iterator[tuple[int, Range]]:
    """Yield every address once, starting after ``last_reserved`` and wrapping."""
    order: list[tuple[int, int, Range]] = []
    for index, part in enumerate(ranges):
        if last_reserved is not None and part.contains(last_reserved):
            order = [(last_reserved + 1, part.end, part)]
            order += [(other.start, other.end, other) for other in ranges[index + 1 :]]
            order += [(other.start, other.end, other) for other in ranges[:index]]
            order.append((part.start, last_reserved, part))
            break
    else:
        order = [(part.start, part.end, part) for part in ranges]
    for start, end, part in order:
        for ip in range(start, end + 1):
            if ip != part.gateway:
                yield ip, part


def allocate(
    ranges: RangeSet, last_reserved: int | None, reserve: Callable[[int], bool]
) -> tuple[int, Range]:
    """Return the first candidate that ``reserve`` accepts; CniError if none is free."""
    for ip, part in candidates(ranges, last_reserved):
        if reserve(ip):
            return ip, part
    text = ",".join(str(part) for part in ranges)
    raise CniError(f"no IP addresses available in range set: {text}")


def check_requested(ranges: RangeSet, ip: int) -> Range:
    """Return the range of a requested address; CniError if it must not be assigned."""
    for part in ranges:
        if part.contains(ip):
            if ip == part.gateway:
                raise CniError(f"requested ip {format_ip(ip)} is subnet's gateway")
            return part
    text = ",".join(str(part) for part in ranges)
    raise CniError(f"requested IP address {format_ip(ip)} is not available in range set {text}")
