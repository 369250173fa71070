"""The subordinate IDs that /etc/subuid grants to an unprivileged user.

In a user namespace they become the other users, numbered from 1.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection


class Range(NamedTuple):
    """``size`` ids from ``first`` on."""

    first: int
    size: int


def largest_range(text: str, names: Collection[str]) -> Range | None:
    """The largest range of a user in such a file, which has its name or number."""
    found = []
    for line in text.splitlines():
        name, _, numbers = line.partition(":")
        first, _, count = numbers.partition(":")
        if name in names and first.isdigit() and count.isdigit() and int(count):
            found.append(Range(int(first), int(count)))
    return max(found, key=lambda each: each.size, default=None)
