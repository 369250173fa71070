"""Payloads of the channel ``topology``: two gob values for each peer, itself and its connections.

With 200 peers a full state has 40,000 connections, and each peer gets one from several neighbours
twice a minute.  So a record is encoded once for each change, and of what arrives only new records
are decoded.
"""

from __future__ import annotations

import functools
import re
from itertools import compress
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from weakref import WeakValueDictionary

from podwire.agents.weave.core.channel import Connections, MeshError, Peer, PeerConnection
from podwire.agents.weave.core.gob import (
    BOOL,
    OCTETS,
    STRING,
    Decoder,
    GobError,
    Slice,
    Struct,
    encode,
    unsigned,
)
from podwire.agents.weave.core.gob.cursor import Cursor, push_octets, push_uint

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence, Set

    from podwire.agents.weave.core.gob import GobType

# Peers of one mesh: there are as many short IDs.
MAX_PEERS: Final = 4096
SHORT_ID_BITS: Final = 12
# A host name has at most 253 characters, an address with port 53.
MAX_TEXT: Final = 255
# Summaries that are remembered, since each comes from several neighbours: five versions of 200.
MAX_REMEMBERED: Final = 1024
_NOTHING: Final[Mapping[int, Encoded]] = {}


class _Summary(NamedTuple):
    name: bytes
    nickname: str
    uid: int
    version: int
    short_id: int
    has_short_id: bool


class _Link(NamedTuple):
    name: bytes
    address: str
    is_outbound: bool
    is_established: bool


_SUMMARY: Final = Struct(
    _Summary,
    {
        "NameByte": OCTETS,
        "NickName": STRING,
        "UID": unsigned(64),
        "Version": unsigned(64),
        "ShortID": unsigned(SHORT_ID_BITS),
        "HasShortID": BOOL,
    },
    "peerSummary",
)
_LINKS: Final = Slice(
    Struct(
        _Link,
        {"NameByte": OCTETS, "RemoteTCPAddr": STRING, "Outbound": BOOL, "Established": BOOL},
        "connectionSummary",
    )
)


def _values_only(*values: tuple[Any, Any]) -> bytes:
    """The messages of summaries and connections, without the definitions of their types."""
    return encode(*_BLANKS, *values)[len(_DEFINED_BLANKS) :]


_BLANKS: Final = ((_SUMMARY, _SUMMARY.zero), (_LINKS, ()))
_DEFINED_BLANKS: Final = encode(*_BLANKS)


def _definitions() -> bytes:
    summary = encode(_BLANKS[0])
    links = _DEFINED_BLANKS[len(summary) :]
    return summary[: -len(_values_only(_BLANKS[0]))] + links[: -len(_values_only(_BLANKS[1]))]


# A payload is this and records in any order.
DEFINITIONS: Final = _definitions()
# A connection as real peers and this one write it: name, length and text of the address, flags.
_USUAL_ADDRESS: Final = b"|".join(
    rb"\x%02x[0-9.:]{%d}" % (size, size) for size in range(len("255.255.255.255:65535"), 0, -1)
)
_USUAL_LINK: Final = re.compile(
    rb"\x01\x06(.{6})\x01(%b)(\x01\x01\x01\x01|\x01\x01|\x02\x01|)\x00" % _USUAL_ADDRESS, re.DOTALL
)
# The bytes of such a connection other than its name, address and flags.
_LINK_FRAMING: Final = 4
# Fields are counted from the one sent before; false ones are omitted.
_FLAGS: Final = {
    b"": (False, False),
    b"\1\1": (True, False),
    b"\2\1": (False, True),
    b"\1\1\1\1": (True, True),
}
_ESTABLISHED: Final = frozenset(octets for octets, flags in _FLAGS.items() if flags[1])
_FLAG_OCTETS: Final = {flags: octets for octets, flags in _FLAGS.items()}
# Its length, the number of its type, a 0, and the number of connections.
_NO_LINKS: Final = _values_only((_LINKS, ()))


class Encoded:
    """A record as two messages: the peer itself, and its connections.

    All peers of one process that have the same record share this object, and what is read from it.
    """

    __slots__ = ("__weakref__", "_peer", "links", "summary")

    def __init__(self, summary: bytes, links: bytes) -> None:
        self.summary = summary
        self.links = links
        self._peer: Peer | None = None

    def __iter__(self) -> Iterator[bytes]:
        return iter((self.summary, self.links))

    @property
    def peer(self) -> Peer:
        """The peer with its connections; raises GobError and MeshError."""
        if self._peer is None:
            connections = _links_of(self.links, DEFINITIONS)
            self._peer = _peer_in(self.summary)._replace(connections=connections)
        return self._peer


# Only while they are referenced.
_shared: Final[WeakValueDictionary[tuple[bytes, bytes], Encoded]] = WeakValueDictionary()


def _share(summary: bytes, links: bytes) -> Encoded:
    """The one object for a record with the usual definitions."""
    found = _shared.get((summary, links))
    if found is None:
        found = _shared[summary, links] = Encoded(summary, links)
    return found


def emit_record(peer: Peer) -> Encoded:
    """Write a peer, without the definitions."""
    summary = _Summary(
        peer.name.to_bytes(6, "big"),
        peer.nickname,
        peer.uid,
        peer.version,
        peer.short_id or 0,
        peer.short_id is not None,
    )
    return _share(_values_only((_SUMMARY, summary)), _emit_links(peer.connections))


def _emit_links(connections: Sequence[PeerConnection]) -> bytes:
    """Write connections 10 times as fast as in general, if all are in the usual form."""
    parts = [
        b"\1\6%b\1%c%b%b\0"
        % (
            each.peer.to_bytes(6, "big"),
            len(each.address),
            each.address.encode(),
            _FLAG_OCTETS[each[2:]],
        )
        for each in connections
        if each.address.isascii() and 0 < len(each.address) < 128
    ]
    if len(parts) < len(connections):
        links = [_Link(each.peer.to_bytes(6, "big"), *each[1:]) for each in connections]
        return _values_only((_LINKS, tuple(links)))
    message = bytearray(_NO_LINKS[1:-1])
    push_uint(message, len(parts))
    out = bytearray()
    push_octets(out, message + b"".join(parts))
    return bytes(out)


class Payload(NamedTuple):
    """The names of all peers in a payload, and the records that were wanted.

    Their encoded form is None if it is not the one of ``emit_record``.
    """

    names: Set[int]
    records: list[tuple[Peer, Encoded | None]]


def parse_payload(
    data: bytes, is_wanted: Callable[[Peer], bool], known: Mapping[int, Encoded] = _NOTHING
) -> Payload:
    """Read the records that are wanted; the Peer it is asked about has no connections yet.

    ``known`` records are not wanted.  Raises MeshError.
    """
    try:
        rows = _usual_rows(data)
        if rows is not None:
            wanted = [
                row
                for name, row in rows.items()
                if known.get(name) is not row and is_wanted(_peer_in(row.summary))
            ]
            return Payload(rows.keys(), [(row.peer, row) for row in wanted])
        definitions, messages = _split(data)
        peers = list(map(_peer_of, _read(definitions, [each for each, _ in messages], _SUMMARY)))
        return Payload(
            {peer.name for peer in peers},
            [
                (peer._replace(connections=_links_of(links, definitions)), None)
                for peer, (_, links) in zip(peers, messages, strict=True)
                if is_wanted(peer)
            ],
        )
    except GobError as error:
        raise MeshError(f"topology: {error}") from None


@functools.lru_cache(1)
def _usual_rows(data: bytes) -> Mapping[int, Encoded] | None:
    """The records of a payload by name; None if it has other definitions or a peer twice.

    A peer sends the same to several others, which read it one after the other in a simulation.
    """
    definitions, messages = _split(data)
    if definitions != DEFINITIONS:
        return None
    rows = {_peer_in(summary).name: _share(summary, links) for summary, links in messages}
    return rows if len(rows) == len(messages) else None


def _split(data: bytes) -> tuple[bytes, list[tuple[bytes, bytes]]]:
    """The definitions, and the messages of each record."""
    definitions: list[bytes] = []
    values: list[bytes] = []
    position, end = 0, len(data)
    while position < end:
        first = position
        # The length of the message, then the number of its type, whose last bit is the sign.
        size, position = _uint_at(data, first)
        position += size
        if position > end or not size:
            raise MeshError(f"topology: truncated message of {size} bytes")
        kind, _ = _uint_at(data, position - size)
        (definitions if kind & 1 else values).append(data[first:position])
    if len(values) % 2:
        raise MeshError("topology: the last peer has no connection list")
    if len(values) > 2 * MAX_PEERS:
        raise MeshError(f"topology: more than {MAX_PEERS} peers")
    return b"".join(definitions), list(zip(values[::2], values[1::2], strict=True))


def _uint_at(data: bytes, position: int) -> tuple[int, int]:
    """Return the unsigned integer at a position, and the position after it."""
    first = data[position]
    if first < 128:
        return first, position + 1
    after = position + 1 + 256 - first
    return int.from_bytes(data[position + 1 : after], "big"), after


def _read[T](definitions: bytes, messages: list[bytes], kind: GobType[T]) -> list[T]:
    decoder = Decoder(definitions + b"".join(messages))
    return [decoder.read(kind) for _ in messages]


@functools.lru_cache(MAX_REMEMBERED)
def _peer_in(message: bytes) -> Peer:
    """The peer of a message with the usual definitions; the same comes from several neighbours."""
    return _peer_of(_read(DEFINITIONS, [message], _SUMMARY)[0])


def _links_of(message: bytes, definitions: bytes) -> Connections:
    links = _usual_links(message) if definitions == DEFINITIONS else None
    if links is not None:
        return links
    return Connections(map(_connection_of, _read(definitions, [message], _LINKS)[0]))


def _usual_links(message: bytes) -> Connections | None:
    """Read connections 20 times as fast as in general; None if one is not in the usual form."""
    cursor = Cursor(message)
    for pull in (cursor.pull_uint, cursor.pull_int, cursor.pull_uint):
        pull()
    count, start = cursor.pull_count(), cursor.position
    rows = _USUAL_LINK.findall(message, start)
    names, addresses, flags = zip(*rows, strict=True) if rows else ((), (), ())
    size = len(b"".join(names + addresses + flags)) + _LINK_FRAMING * count
    if len(rows) != count or start + size != len(message):
        return None
    return _EncodedLinks(message, start, names, flags)


class _EncodedLinks(Connections):
    """Valid connections in the usual form.  Routes need only names, so the rest stays encoded."""

    def __init__(
        self, message: bytes, start: int, names: Sequence[bytes], flags: Sequence[bytes]
    ) -> None:
        self._message, self._start = message, start
        self.names = frozenset(map(_name_of, names))
        is_established = [*map(_ESTABLISHED.__contains__, flags)]
        self.established = self.names
        if not all(is_established):
            self.established = frozenset(map(_name_of, compress(names, is_established)))

    def items(self) -> tuple[PeerConnection, ...]:
        return tuple(
            PeerConnection(_name_of(name), address[1:].decode("ascii"), *_FLAGS[flags])
            for name, address, flags in _USUAL_LINK.findall(self._message, self._start)
        )


# All records share one number for each name.
@functools.lru_cache(MAX_PEERS)
def _name_of(octets: bytes) -> int:
    if len(octets) != 6:
        raise MeshError(f"topology: a peer name of {len(octets)} bytes instead of 6")
    return int.from_bytes(octets, "big")


def _peer_of(summary: _Summary) -> Peer:
    if len(summary.nickname) > MAX_TEXT:
        raise MeshError(f"topology: nickname too long: {len(summary.nickname)} characters")
    short_id = summary.short_id if summary.has_short_id else None
    return Peer(_name_of(summary.name), summary.nickname, summary.uid, summary.version, short_id)


def _connection_of(link: _Link) -> PeerConnection:
    if len(link.address) > MAX_TEXT:
        raise MeshError(f"topology: address too long: {len(link.address)} characters")
    return PeerConnection(_name_of(link.name), link.address, link.is_outbound, link.is_established)
