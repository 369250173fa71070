"""Decodes requests and encodes replies; caches both, since programs repeat their queries."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.dns.core.message import Client, Request, encode_reply, parse_query

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Record, Reply

# About 1 KiB each.
MAX_REMEMBERED: Final = 1024
_ID_BYTES: Final = 2

_Key = tuple[object, ...]


class Lasting(NamedTuple):
    """An encoded response that stays valid while the cluster's names have this ``revision``."""

    revision: int
    answer: bytes
    type: int
    rcode: int


class Codec:
    """A server's memory of requests and replies, without their ids."""

    def __init__(self) -> None:
        self._requests: dict[tuple[bytes, str], Request | bytes] = {}
        # A key has the ``id`` of each record's data; storing the records prevents its reuse.
        self._replies: dict[_Key, tuple[list[Record], bytes]] = {}
        self._lasting: dict[tuple[tuple[str, int], bytes], Lasting] = {}

    def known(self, port: tuple[str, int], data: bytes, revision: int) -> Lasting | None:
        """The answer to a datagram, if the same question had one that still holds."""
        found = self._lasting.get((port, data[_ID_BYTES:]))
        return found if found is not None and found.revision == revision else None

    def keep(self, port: tuple[str, int], data: bytes, lasting: Lasting) -> None:
        """Remember an answer for ``known``."""
        _remember(self._lasting, (port, data[_ID_BYTES:]), lasting)

    def forget(self) -> None:
        """Forget what a server answered before it was replaced."""
        self._lasting.clear()

    def parse(self, data: bytes, client: Client, now: float) -> Request | bytes:
        """As ``parse_query``."""
        key = (data[_ID_BYTES:], client.protocol)
        known = self._requests.get(key)
        if known is None:
            known = parse_query(data, client, now)
            _remember(self._requests, key, known)
        if isinstance(known, bytes):
            return data[:_ID_BYTES] + known[_ID_BYTES:]
        number = int.from_bytes(data[:_ID_BYTES])
        return replace(known, client=client, now=now, id=number)

    def encode(self, request: Request, reply: Reply) -> bytes:
        """As ``encode_reply``."""
        records = [*reply.answer, *reply.authority, *reply.additional]
        key: _Key = (
            *(request.qname, request.type, request.rdclass, request.recursion_desired),
            *(request.buffer_size, request.dnssec_ok, request.client.protocol),
            *(reply.rcode, reply.authoritative, reply.recursion_available, reply.truncated),
            *(len(reply.answer), len(reply.authority)),
            *((record.name, record.ttl, id(record.data)) for record in records),
        )
        known = self._replies.get(key)
        if known is None:
            known = (records, encode_reply(request, reply))
            _remember(self._replies, key, known)
        return request.id.to_bytes(_ID_BYTES) + known[1][_ID_BYTES:]


def _remember[K, V](table: dict[K, V], key: K, value: V) -> None:
    if len(table) >= MAX_REMEMBERED:
        del table[next(iter(table))]
    table[key] = value
