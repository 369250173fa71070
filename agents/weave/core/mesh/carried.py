"""Gossip channels in the mesh: those with a local receiver, and those that are only relayed.

An update waits in a connection until it can be sent.  Later updates are merged into it, so slow
connections get fewer and larger messages instead of a queue.
"""

from __future__ import annotations

import hashlib
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.weave.core.channel import MeshError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.weave.core.channel import Channel

# Gossip of an unknown channel that came within this time is not passed on again.
MEMORY_S: Final = 30.0
# How many such messages are remembered, by their hash.  Upstream keeps all, whole.
MAX_REMEMBERED: Final = 1024
# Octets that wait for one connection and unknown channel, not mergeable; the oldest are dropped.
MAX_UNKNOWN_WAITING: Final = 4 << 20


class Carried:
    """A gossip channel; each subclass defines the type of its updates."""

    def __init__(self, name: str) -> None:
        self.name = name

    def full_state(self) -> Any | None:
        """See ``Channel``."""
        return None

    def merge_gossip(self, data: bytes, now: float) -> Any | None:
        """See ``Channel``."""
        raise NotImplementedError

    def merge_broadcast(self, sender: int, data: bytes, now: float) -> Any | None:
        """See ``Channel``."""
        raise NotImplementedError

    def receive_unicast(self, sender: int, data: bytes, now: float) -> None:
        """See ``Channel``."""

    def join(self, waiting: Any, newer: Any) -> Any:
        """Join two updates that wait for the same connection."""
        raise NotImplementedError

    def payloads(self, update: Any) -> Sequence[bytes]:
        """Return the payloads for an update; they are computed at the time of sending."""
        raise NotImplementedError


class KnownChannel(Carried):
    """A channel with a receiver; an update is its payload."""

    def __init__(self, name: str, receiver: Channel) -> None:
        super().__init__(name)
        self._receiver = receiver

    def full_state(self) -> bytes | None:
        return self._receiver.full_state()

    def merge_gossip(self, data: bytes, now: float) -> bytes | None:
        return self._receiver.merge_gossip(data, now=now)

    def merge_broadcast(self, sender: int, data: bytes, now: float) -> bytes | None:
        return self._receiver.merge_broadcast(sender, data, now=now)

    def receive_unicast(self, sender: int, data: bytes, now: float) -> None:
        self._receiver.receive_unicast(sender, data, now=now)

    def join(self, waiting: bytes, newer: bytes) -> bytes:
        return self._receiver.merge_waiting(waiting, newer)

    def payloads(self, update: bytes) -> Sequence[bytes]:
        return (update,)


class UnknownChannel(Carried):
    """A channel that only other peers use; an update is a sequence of payloads."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self._seen: deque[tuple[float, bytes]] = deque(maxlen=MAX_REMEMBERED)

    def merge_gossip(self, data: bytes, now: float) -> tuple[bytes, ...] | None:
        seen = self._seen
        while seen and seen[0][0] <= now - MEMORY_S:
            seen.popleft()
        digest = hashlib.blake2b(data, digest_size=16).digest()
        if any(digest == known for _, known in seen):
            return None
        seen.append((now, digest))
        return (data,)

    def merge_broadcast(self, sender: int, data: bytes, now: float) -> tuple[bytes, ...]:
        return (data,)

    def join(self, waiting: tuple[bytes, ...], newer: tuple[bytes, ...]) -> tuple[bytes, ...]:
        joined = waiting + newer
        while len(joined) > 1 and sum(map(len, joined)) > MAX_UNKNOWN_WAITING:
            joined = joined[1:]
        return joined

    def payloads(self, update: tuple[bytes, ...]) -> Sequence[bytes]:
        return update


class ChannelTable:
    """All channels, by name."""

    # Channels that peers have named and this one does not know.  Upstream has no limit; its peers
    # use three channels.
    MAX_UNKNOWN: Final = 32

    def __init__(self) -> None:
        self._channels: dict[str, Carried] = {}

    def add(self, channel: Carried) -> None:
        """Add a channel that is known here; it replaces an unknown one."""
        self._channels[channel.name] = channel

    def all(self) -> list[Carried]:
        """In the order they were added."""
        return list(self._channels.values())

    def get(self, name: str) -> Carried:
        """The channel with this name; raises MeshError if there are too many."""
        found = self._channels.get(name)
        if found is None:
            unknown = sum(isinstance(each, UnknownChannel) for each in self._channels.values())
            if unknown >= self.MAX_UNKNOWN:
                raise MeshError(f"gossip on more than {self.MAX_UNKNOWN} unknown channels")
            if len(name) > 255:
                raise MeshError(f"gossip on a channel with a name of {len(name)} characters")
            found = self._channels[name] = UnknownChannel(name)
        return found
