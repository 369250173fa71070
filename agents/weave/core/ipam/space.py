"""Which addresses of this peer's own ranges are in use."""

from __future__ import annotations

from bisect import bisect_left, insort
from typing import TYPE_CHECKING

from podwire.agents.weave.core.ipam.messages import AddressRange

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator


class Space:
    """The own ranges, and the addresses in them that are allocated."""

    def __init__(self) -> None:
        self._ranges: list[AddressRange] = []
        self._used: list[int] = []

    def set_ranges(self, ranges: Iterable[AddressRange]) -> None:
        """Set the own ranges, in order; addresses in use that are not in them are forgotten."""
        joined: list[AddressRange] = []
        for start, end in ranges:
            if joined and joined[-1].end == start:
                joined[-1] = AddressRange(joined[-1].start, end)
            else:
                joined.append(AddressRange(start, end))
        self._ranges = joined
        self._used = [ip for ip in self._used if self.owns(ip)]

    def owns(self, ip: int) -> bool:
        """True if the address is in an own range."""
        return any(start <= ip < end for start, end in self._ranges)

    def use(self, ip: int) -> None:
        """Mark an address as in use; one that is not owned is ignored."""
        if self.owns(ip) and ip not in self:
            insort(self._used, ip)

    def release(self, ip: int) -> None:
        """Mark an address as free."""
        if ip in self:
            del self._used[bisect_left(self._used, ip)]

    def __contains__(self, ip: int) -> bool:
        """True if the address is in use."""
        at = bisect_left(self._used, ip)
        return at < len(self._used) and self._used[at] == ip

    def is_used(self, ranges: Iterable[AddressRange]) -> bool:
        """True if an address of these ranges is in use."""
        return any(self._used_in(part) for part in ranges)

    def _used_in(self, part: AddressRange) -> int:
        return max(0, bisect_left(self._used, part.end) - bisect_left(self._used, part.start))

    def _owned(self, wanted: AddressRange) -> Iterator[AddressRange]:
        """Return the parts of a range that this peer owns."""
        for start, end in self._ranges:
            part = AddressRange(max(start, wanted.start), min(end, wanted.end))
            if part.start < part.end:
                yield part

    def free_addresses(self, wanted: AddressRange) -> int:
        """The number of own addresses in a range that are free."""
        return sum(part.end - part.start - self._used_in(part) for part in self._owned(wanted))

    def _free_parts(self, wanted: AddressRange) -> Iterator[AddressRange]:
        for start, end in self._owned(wanted):
            begin = start
            for ip in self._used[bisect_left(self._used, start) : bisect_left(self._used, end)]:
                if begin < ip:
                    yield AddressRange(begin, ip)
                begin = ip + 1
            if begin < end:
                yield AddressRange(begin, end)

    def lowest_free(self, wanted: AddressRange) -> int | None:
        """The lowest own address in a range that is free."""
        return next((part.start for part in self._free_parts(wanted)), None)

    def share(self, wanted: AddressRange) -> AddressRange | None:
        """The free addresses to give to a peer that asked for some in a range.

        It is the largest aligned block, or its lower half if that is more than half of all.
        """
        largest: AddressRange | None = None
        for part in self._free_parts(wanted):
            block = _largest_block(part)
            # Among equally large blocks, the last one wins.
            if largest is None or block.end - block.start >= largest.end - largest.start:
                largest = block
        if largest is None:
            return None
        start, end = largest
        if 2 * (end - start) > self.free_addresses(wanted) and end - start > 1:
            # Donate the upper half, and keep the lower one.
            start = (start + end) // 2
        return AddressRange(start, end)


def _largest_block(part: AddressRange) -> AddressRange:
    """The largest block in a range whose size is a power of two that divides its start."""
    size = 1 << (part.end - part.start).bit_length() - 1
    start = -(-part.start // size) * size
    if start + size > part.end:
        # The next smaller size fits twice in what is left, so once at an aligned place.
        size //= 2
        start = -(-part.start // size) * size
    return AddressRange(start, start + size)
