"""What one connection has to send."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.mesh.messages import Gossip, Tag

if TYPE_CHECKING:
    from podwire.agents.weave.core.mesh.carried import Carried

# Octets of messages that cannot be joined with others: heartbeats and unicasts.  A peer that has
# not taken these is stuck.  Upstream's senders wait instead.
MAX_WAITING: Final = 16 << 20


class Outbox:
    """Messages are sent in the order in which they were first queued.

    A unicast therefore arrives after any gossip that was queued before it.  Upstream sends unicasts
    immediately, ahead of queued gossip.
    """

    def __init__(self, own: int) -> None:
        self._own = own
        self._count = 0
        self._size = 0
        # Single messages by their number; updates by channel, and origin if they are broadcasts.
        self._waiting: dict[int | tuple[Carried, int | None], Any] = {}

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def put(self, message: bytes) -> None:
        """Queue a message; raises MeshError if too much waits."""
        if self._size + len(message) > MAX_WAITING:
            raise MeshError(f"the peer is not reading: {self._size} bytes are queued")
        self._size += len(message)
        self._count += 1
        self._waiting[self._count] = message

    def gossip(self, channel: Carried, update: Any) -> None:
        """Send an update under the own name."""
        self._join((channel, None), update)

    def broadcast(self, channel: Carried, origin: int, update: Any) -> None:
        """Pass on a broadcast that ``origin`` started."""
        self._join((channel, origin), update)

    def _join(self, key: tuple[Carried, int | None], update: Any) -> None:
        waiting = self._waiting.get(key)
        self._waiting[key] = update if waiting is None else key[0].join(waiting, update)

    def take(self) -> list[bytes]:
        """The next messages; none if there is nothing to send."""
        if not self._waiting:
            return []
        key = next(iter(self._waiting))
        update = self._waiting.pop(key)
        if isinstance(key, int):
            self._size -= len(update)
            return [update]
        channel, origin = key
        sender, tag = (self._own, Tag.GOSSIP) if origin is None else (origin, Tag.BROADCAST)
        return [
            Gossip(channel.name, sender, payload).emit(tag) for payload in channel.payloads(update)
        ]
