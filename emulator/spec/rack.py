"""A rack of the cluster file."""

from __future__ import annotations

from typing import NamedTuple


class Rack(NamedTuple):
    """A group of nodes behind one or two ``routers``.

    ``number`` is its index in ``racks``, and selects its addresses and AS.  ``nodes`` is None if
    the file gives no count.
    """

    name: str
    number: int
    routers: int = 1
    zone: str = ""
    nodes: int | None = None
