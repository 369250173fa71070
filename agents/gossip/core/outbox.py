"""Packs a member's outgoing messages into datagrams, together with its pending broadcasts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.messages import emit_message
from podwire.agents.gossip.core.packets import (
    COMPOUND_HEADER,
    LENGTH_SIZE,
    MAX_COMPOUND,
    MAX_PACKET,
    emit_packet,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.agents.gossip.core.broadcasts import BroadcastQueue
    from podwire.agents.gossip.core.keyring import KeyRing
    from podwire.agents.gossip.core.messages import Message
    from podwire.agents.gossip.core.streams import MemberRecord

# Protocol versions from which on a member understands checksums.
_CRC_SINCE: Final = 5
# Around a message in a packet: label, CRC.
_HEADERS: Final = 5


class Datagram(NamedTuple):
    """What to send, and where to.

    With ``via``, it is sent through the tunnel of an IP ``family`` to the node at that address.  If
    it ``is_full_sized``, its packet is padded to the largest size that the tunnel takes.
    """

    data: bytes
    ip: int
    port: int
    via: int = 0
    family: int = 0
    is_full_sized: bool = False


class Outbox:
    """``updates`` are broadcasts about members, and ``user_updates`` those of the application."""

    def __init__(
        self,
        updates: BroadcastQueue,
        user_updates: BroadcastQueue,
        *,
        keys: KeyRing | None,
        label: bytes,
    ) -> None:
        self._updates = updates
        self._user_updates = user_updates
        self._keys = keys
        self._label = label
        overhead = _HEADERS + len(label) + (keys.overhead if keys else 0) + COMPOUND_HEADER
        self._space = MAX_PACKET - overhead
        self._datagrams: list[Datagram] = []

    def take(self) -> list[Datagram]:
        """Return the datagrams that have not been taken yet."""
        datagrams, self._datagrams = self._datagrams, []
        return datagrams

    def send(self, ip: int, port: int, messages: Iterable[Message]) -> None:
        """Send messages in one packet, and as many broadcasts as fit."""
        emitted = [emit_message(message) for message in messages]
        if self._updates or self._user_updates:
            space = self._space - _size(emitted)
            emitted += self._take_updates(space, MAX_COMPOUND - len(emitted))
        self._datagrams.append(Datagram(self._packet(emitted), ip, port))

    def send_exactly(
        self,
        ip: int,
        port: int,
        messages: Sequence[bytes],
        *,
        via: int = 0,
        family: int = 0,
        is_full_sized: bool = False,
    ) -> None:
        """Send messages without any broadcasts, in as many packets as they need."""
        batches: list[list[bytes]] = [[]]
        space = self._space
        for message in messages:
            size = len(message) + LENGTH_SIZE
            if size > space and batches[-1]:
                batches.append([])
                space = self._space
            batches[-1].append(message)
            space -= size
        for batch in batches:
            packet = self._packet(batch)
            self._datagrams.append(Datagram(packet, ip, port, via, family, is_full_sized))

    def send_to_each(self, members: Iterable[MemberRecord], message: bytes) -> None:
        """Send one message to many members."""
        packet = self._packet([message])
        self._datagrams += [Datagram(packet, member.ip, member.port) for member in members]

    def cancel_broadcast(self, about: str) -> None:
        """Do not gossip the pending update about a member."""
        self._updates.discard(about)

    def gossip(self, members: Iterable[MemberRecord]) -> None:
        """Send a packet of broadcasts to each member, for as long as any are pending."""
        for member in members:
            updates = self._take_updates(self._space, MAX_COMPOUND)
            if not updates:
                return
            crc = member.versions[1:2] >= bytes((_CRC_SINCE,))
            self._datagrams.append(Datagram(self._packet(updates, crc=crc), member.ip, member.port))

    def _take_updates(self, space: int, count: int) -> list[bytes]:
        """Take broadcasts about members first, and then those of the application."""
        updates = self._updates.take(space, count)
        if self._user_updates:
            updates += self._user_updates.take(space - _size(updates), count - len(updates))
        return updates

    def _packet(self, messages: Sequence[bytes], *, crc: bool = False) -> bytes:
        return emit_packet(messages, crc=crc, keys=self._keys, label=self._label)


def _size(messages: Iterable[bytes]) -> int:
    """Return the bytes that messages take in a compound."""
    return sum(len(message) + LENGTH_SIZE for message in messages)
