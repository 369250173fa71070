"""Tells the faults of pods which pod has sent the packets whose address another node has changed.

A pod that calls another node's NodePort is masqueraded by its own node, so no kernel knows both
ends of the connection.  The node that hides a pod therefore sends a notice to the node that needs
it, outside the emulated network.  The connection's packets wait until the notice has arrived.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple

    # Sends a tuple and its sender to a node, and then calls the last argument, also on failure.
    Notify = Callable[[str, Tuple, int, Callable[[], None]], None]

# The entries of each table; the oldest is forgotten.
MAX_REMEMBERED: Final = 1024
# The packets that wait for one notice; more are dropped.
MAX_HELD: Final = 1000


def remember[K, V](table: dict[K, V], key: K, value: V) -> None:
    """Add an entry to a table of at most ``MAX_REMEMBERED``."""
    table[key] = value
    if len(table) > MAX_REMEMBERED:
        del table[next(iter(table))]


class _Notices:
    """Senders by tuple.  Each pair of addresses has its own limit, so both nodes forget alike."""

    def __init__(self) -> None:
        self._tables: dict[tuple[int, int], dict[Tuple, int]] = {}

    def get(self, key: Tuple) -> int:
        table = self._tables.get((key.src, key.dst))
        return 0 if table is None else table.get(key, 0)

    def put(self, key: Tuple, sender: int) -> None:
        table = self._tables.get((key.src, key.dst), {})
        remember(table, key, sender)
        remember(self._tables, (key.src, key.dst), table)


class RealSenders:
    """The notices that one node has sent and received; they outlast its faults."""

    def __init__(
        self, node_of: Callable[[int], str], notify: Notify, on_change: Callable[[], None]
    ) -> None:
        """``node_of`` returns the other node that has an address, or "".

        A notice can replace another one, on which a cached flow relies; ``on_change`` follows each.
        """
        self._on_change = on_change
        self._node_of = node_of
        self._notify = notify
        self._sent = _Notices()
        self._received = _Notices()
        # The notices that are on their way, each with the deliveries that wait for it.
        self._held: dict[Tuple, list[Callable[[], None]]] = {}

    def of(self, arriving: Tuple) -> int:
        """Return the sender of the packets that arrive with this tuple."""
        return self._received.get(arriving) or arriving.src

    def receive(self, arriving: Tuple, sender: int) -> None:
        """Take another node's notice."""
        self._received.put(arriving, sender)
        self._on_change()

    def announce(self, leaving: Tuple, sender: int) -> bool:
        """Name the sender of the packets that leave with a tuple; return whether they must wait.

        The sender 0 withdraws the notice of an earlier connection with the same tuple.
        """
        if leaving in self._held:
            return True
        if self._sent.get(leaving) == sender or len(self._held) >= MAX_REMEMBERED:
            return False
        node = self._node_of(leaving.dst)
        if not node:
            return False
        self._sent.put(leaving, sender)
        self._on_change()
        self._held[leaving] = []
        self._notify(node, leaving, sender, partial(self._release, leaving))
        return leaving in self._held

    def hold(self, leaving: Tuple, deliver: Callable[[], None]) -> None:
        """Deliver a packet as soon as no notice about a tuple is on its way."""
        held = self._held.get(leaving)
        if held is None:
            deliver()
        elif len(held) < MAX_HELD:
            held.append(deliver)

    def _release(self, leaving: Tuple) -> None:
        for deliver in self._held.pop(leaving):
            deliver()
