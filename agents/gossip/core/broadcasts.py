"""The queue of pending broadcasts; each is transmitted a limited number of times."""

from __future__ import annotations

from bisect import bisect_left, insort
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.packets import LENGTH_SIZE, MAX_COMPOUND

if TYPE_CHECKING:
    from collections.abc import Callable

# While many members start together, each has updates on all others; sending them all as often as
# usual would keep 100 nodes busy for minutes.  Members recover what they miss by looking up
# the members that they do not know yet.
BACKLOG: Final = 16
BACKLOG_LIMIT: Final = 2


class _Place(NamedTuple):
    """Queue position of a broadcast: the least transmitted first, then the largest."""

    sent: int
    # Negative, so that the largest and the newest come first.
    size: int
    number: int


class BroadcastQueue:
    """Holds at most one message about each member: a newer one replaces an older one.

    ``limit`` returns the transmit limit.  So there are never more messages than members.  With
    ``sheds_backlog``, a long queue transmits each message less often.
    """

    def __init__(self, limit: Callable[[], int], *, sheds_backlog: bool = True) -> None:
        self._limit = limit
        self._sheds_backlog = sheds_backlog
        self._updates: dict[str, tuple[_Place, bytes]] = {}
        # All places in order, and the member that each update is about.
        self._order: list[_Place] = []
        self._about: dict[int, str] = {}
        self._count = 0

    def __len__(self) -> int:
        return len(self._updates)

    def __contains__(self, about: object) -> bool:
        return about in self._updates

    @property
    def is_urgent(self) -> bool:
        """True if any broadcast has not been transmitted yet."""
        return bool(self._order) and not self._order[0].sent

    def put(self, about: str, message: bytes, *, sent_to_all: bool = False) -> None:
        """Queue ``message`` for broadcast.

        With ``sent_to_all``, every member has been sent it once, so it is transmitted a third less
        often.
        """
        self._count += 1
        self.discard(about)
        sent = self._limit() // 3 if sent_to_all else 0
        self._insert(about, message, _Place(sent, -len(message), -self._count))

    def discard(self, about: str) -> None:
        """Remove the message about a member, if there is one."""
        if about in self._updates:
            self._drop(about)

    def _insert(self, about: str, message: bytes, place: _Place) -> None:
        self._updates[about] = (place, message)
        self._about[place.number] = about
        insort(self._order, place)

    def _drop(self, about: str) -> bytes:
        place, message = self._updates.pop(about)
        del self._order[bisect_left(self._order, place)], self._about[place.number]
        return message

    def take(self, space: int, count: int = MAX_COMPOUND) -> list[bytes]:
        """Messages for ``space`` octets of a packet: those sent least often, then the largest."""
        order = self._order
        limit = BACKLOG_LIMIT if self._sheds_backlog and len(order) > BACKLOG else self._limit()
        chosen: list[_Place] = []
        at = 0
        while at < len(order) and len(chosen) < count:
            place = order[at]
            space_left = space - LENGTH_SIZE
            if -place.size > space_left:
                # Skip to the largest message that fits with this transmit count, or to the next
                # count.
                at = bisect_left(order, (place.sent, -max(space_left, 0)), at + 1)
                continue
            space = space_left + place.size
            chosen.append(place)
            at += 1
        taken = []
        for place in chosen:
            about = self._about[place.number]
            message = self._drop(about)
            taken.append(message)
            if place.sent + 1 < limit:
                self._insert(about, message, _Place(place.sent + 1, place.size, place.number))
        return taken
