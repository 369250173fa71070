"""serf's messages, which travel as memberlist's user messages: a type octet and a msgpack map.

Source: hashicorp/serf, serf/messages.go.
"""

from __future__ import annotations

import enum
import functools
from typing import Any, Final, NamedTuple

import msgpack

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.message_table import REMEMBERED, MessageTable
from podwire.agents.gossip.core.msgpack_fields import (
    MAX_FIELDS,
    Field,
    address,
    describe_error,
    number,
    octets,
    pack,
    read_fields,
    text,
    truth,
    unpack,
    write_fields,
)

# serf's UserEventSizeLimit and QuerySizeLimit.
MAX_EVENT: Final = 512
MAX_QUERY: Final = 1024
# Events that a state has, and their members: as many as there are in serf's ring, and in a cluster.
MAX_ITEMS: Final = 16384


class SerfType(enum.IntEnum):
    """The first octet."""

    LEAVE = 0
    JOIN = 1
    PUSH_PULL = 2
    EVENT = 3
    QUERY = 4
    QUERY_RESPONSE = 5
    CONFLICT_RESPONSE = 6
    KEY_REQUEST = 7
    KEY_RESPONSE = 8
    RELAY = 9


class Leave(NamedTuple):
    """``node`` is about to leave, or is to be shown as such if it failed."""

    time: int
    node: str
    prune: bool = False


class Join(NamedTuple):
    """``node`` has joined, or is still there."""

    time: int
    node: str


class UserEvent(NamedTuple):
    """An event for all members."""

    time: int
    name: str
    payload: bytes = b""
    coalesce: bool = True


class Query(NamedTuple):
    """A query to members; responses go to ``ip`` and ``port``."""

    time: int
    ident: int
    ip: int
    port: int
    source: str
    filters: tuple[bytes, ...]
    flags: int
    relay_factor: int
    timeout_ns: int
    name: str
    payload: bytes = b""


class QueryResponse(NamedTuple):
    """An answer, or with the flag ACK only the confirmation that a query has arrived."""

    time: int
    ident: int
    sender: str
    flags: int = 0
    payload: bytes = b""


class Known(NamedTuple):
    """What a member knows of another whose name two claim; empty if it does not know it."""

    node: str = ""
    ip: int = 0
    port: int = 0


class KeyRequest(NamedTuple):
    """The key of a query that changes keys."""

    key: bytes


class KeyResponse(NamedTuple):
    """Whether keys were changed, or all keys in base64."""

    result: bool
    message: str = ""
    keys: tuple[str, ...] = ()
    primary: str = ""


class Relay(NamedTuple):
    """A message for the member ``node``, to be sent on to ``ip`` and ``port``.

    ``hops`` counts the nodes that have routed it; serf does not know that field, and ignores it.
    """

    ip: int
    port: int
    node: str
    message: bytes
    hops: int = 0


# Flags of a Query: answer with an ACK; do not pass it on.
WANTS_ACK: Final = 1
NO_BROADCAST: Final = 2
# Flag of a QueryResponse.
ACK: Final = 1


class SerfState(NamedTuple):
    """What serf adds to memberlist's state: its clocks, members' times, and recent events."""

    time: int
    status_times: dict[str, int]
    left: tuple[str, ...]
    event_time: int
    events: tuple[UserEvent, ...]
    query_time: int


def _list(key: str) -> Field:
    def read(value: Any) -> tuple[bytes, ...]:
        if value is None:
            return ()
        if type(value) is not list or not all(type(item) is bytes for item in value):
            raise GossipMessageError(f"{value!r:.40} is not a list of strings")
        return tuple(value)

    return Field(key, read, list, ())


def _texts(key: str) -> Field:
    octets_of = _list(key)

    def read(value: Any) -> tuple[str, ...]:
        return tuple(_name(item) for item in octets_of.read(value))

    return Field(key, read, list, ())


_TIME: Final = number("LTime", 64)
_PAYLOAD: Final = octets("Payload", MAX_QUERY)
_TYPES: Final[dict[int, Any]] = {
    SerfType.LEAVE: (Leave, (_TIME, text("Node"), truth("Prune"))),
    SerfType.JOIN: (Join, (_TIME, text("Node"))),
    SerfType.EVENT: (UserEvent, (_TIME, text("Name"), octets("Payload"), truth("CC"))),
    SerfType.QUERY: (
        Query,
        (
            _TIME,
            number("ID", 32),
            address("Addr"),
            number("Port", 16),
            text("SourceNode"),
            _list("Filters"),
            number("Flags", 32),
            number("RelayFactor", 8),
            number("Timeout", 63),
            text("Name"),
            _PAYLOAD,
        ),
    ),
    SerfType.QUERY_RESPONSE: (
        QueryResponse,
        (_TIME, number("ID", 32), text("From"), number("Flags", 32), _PAYLOAD),
    ),
    SerfType.CONFLICT_RESPONSE: (Known, (text("Name"), address("Addr"), number("Port", 16))),
    SerfType.KEY_REQUEST: (KeyRequest, (octets("Key"),)),
    SerfType.KEY_RESPONSE: (
        KeyResponse,
        (truth("Result"), text("Message", MAX_QUERY), _texts("Keys"), text("PrimaryKey")),
    ),
}
# A relayed message follows after the map that names its destination.
_DESTINATION: Final = (address("IP"), number("Port", 16))
_HOPS: Final = (number("Hops", 8),)

SerfMessage = (
    Leave | Join | UserEvent | Query | QueryResponse | Known | KeyRequest | KeyResponse | Relay
)
_MESSAGES: Final = MessageTable[SerfMessage](_TYPES, updates=(SerfType.LEAVE, SerfType.JOIN))


def parse_serf(data: bytes) -> SerfMessage | None:
    """Read a message; None for a type that is not used here.  Raises GossipMessageError."""
    if data[:1] == bytes((SerfType.RELAY,)):
        return _parse_relay(data[1:])
    return _MESSAGES.parse(data)


def emit_serf(message: SerfMessage) -> bytes:
    """The octets of a message."""
    if isinstance(message, Relay):
        where = {**write_fields((message.ip, message.port), _DESTINATION), "Zone": ""}
        hops = write_fields((message.hops,), _HOPS) if message.hops else {}
        head = pack({"DestAddr": where, "DestName": message.node, **hops})
        return bytes((SerfType.RELAY,)) + head + message.message
    return _MESSAGES.emit(message)


def _parse_relay(data: bytes) -> Relay:
    unpacker = msgpack.Unpacker(raw=True, max_buffer_size=MAX_ITEMS, max_map_len=MAX_FIELDS)
    try:
        unpacker.feed(data)
        head = unpacker.unpack()
    except (ValueError, msgpack.UnpackException) as error:
        raise GossipMessageError(f"serf: Relay: {describe_error(error)}") from None
    if not isinstance(head, dict):
        raise GossipMessageError("serf: Relay: expected a map")
    ip, port = read_fields(head.get(b"DestAddr"), _DESTINATION, "Relay")
    (hops,) = read_fields(head, _HOPS, "Relay")
    return Relay(ip, port, _name(head.get(b"DestName", b"")), data[unpacker.tell() :], hops)


def parse_state(data: bytes) -> SerfState:
    """Read serf's part of a state; raises GossipMessageError."""
    if data[:1] != bytes((SerfType.PUSH_PULL,)):
        raise GossipMessageError(f"serf: unexpected state type {data[:1]!r}")
    value = unpack(data[1:], MAX_ITEMS)
    if not isinstance(value, dict):
        raise GossipMessageError("serf: the state is not a map")
    times = value.get(b"StatusLTimes") or {}
    if not isinstance(times, dict):
        raise GossipMessageError("serf: StatusLTimes is not a map")
    status_times = {_member_name(name): _TIME.read(time) for name, time in times.items()}
    left = tuple(_name(name) for name in _list("LeftMembers").read(value.get(b"LeftMembers")))
    clocks = (_TIME.read(value.get(key, 0)) for key in (b"LTime", b"EventLTime", b"QueryLTime"))
    time, event_time, query_time = clocks
    events = tuple(_events(value.get(b"Events")))
    return SerfState(time, status_times, left, event_time, events, query_time)


def emit_state(state: SerfState) -> bytes:
    """The octets of serf's part of a state."""
    by_time: dict[int, list[dict[str, Any]]] = {}
    for event in state.events:
        fields = {"Name": event.name, "Payload": event.payload}
        by_time.setdefault(event.time, []).append(fields)
    value = {
        "LTime": state.time,
        "StatusLTimes": state.status_times,
        "LeftMembers": list(state.left),
        "EventLTime": state.event_time,
        "Events": [{"LTime": time, "Events": events} for time, events in by_time.items()],
        "QueryLTime": state.query_time,
    }
    return bytes((SerfType.PUSH_PULL,)) + pack(value)


def _events(value: Any) -> list[UserEvent]:
    fields = (text("Name"), octets("Payload"))
    events = []
    for group in value if isinstance(value, list) else ():
        # serf sends its whole ring, with nothing in the places that are free.
        if group is None:
            continue
        if not isinstance(group, dict):
            raise GossipMessageError("serf: Events has an item that is not a map")
        time = _TIME.read(group.get(b"LTime", 0))
        of_time = group.get(b"Events") or []
        if not isinstance(of_time, list):
            raise GossipMessageError("serf: the events of one time are not a list")
        events += [UserEvent(time, *read_fields(event, fields, "Events")) for event in of_time]
    return events


_NAME: Final = text("name")


def _name(value: Any) -> str:
    name: str = _NAME.read(value)
    return name


# Each state has the names of all members.
_member_name: Final = functools.lru_cache(REMEMBERED)(_name)
