"""memberlist's messages: one type octet and a msgpack map each.

Source: hashicorp/memberlist, net.go and state.go.  ``packets`` puts them into datagrams and
``streams`` into TCP connections.  Addresses are IPv4, as integers.
"""

from __future__ import annotations

import enum
from typing import Any, Final, NamedTuple

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.message_table import MessageTable
from podwire.agents.gossip.core.msgpack_fields import address, number, octets, text, truth

# memberlist's MetaMaxSize: the limit on a member's metadata.
MAX_META: Final = 512
# A reason in an error: Go has no limit.
MAX_REASON: Final = 4096
# Protocol minimum, maximum and current, then the same of the delegate: serf, or none.
SERF_VERSIONS: Final = bytes((1, 5, 2, 2, 5, 5))
PLAIN_VERSIONS: Final = bytes((1, 5, 2, 0, 0, 0))


class MessageType(enum.IntEnum):
    """The first octet."""

    PING = 0
    INDIRECT_PING = 1
    ACK = 2
    SUSPECT = 3
    ALIVE = 4
    DEAD = 5
    PUSH_PULL = 6
    COMPOUND = 7
    USER = 8
    COMPRESSED = 9
    ENCRYPTED = 10
    NACK = 11
    HAS_CRC = 12
    ERROR = 13
    HAS_LABEL = 244


class Ping(NamedTuple):
    """Asks ``node`` for an Ack, to be sent to ``source_ip`` and ``source_port``.

    The fields from ``requester`` on are Podwire's, and memberlist ignores them.  A link test is no
    probe, and its ack has no payload.  With ``via``, the ping has come through the tunnel of an IP
    ``family`` to that member, and its ack returns the same way, padded if it ``is_full_sized``.
    ``digest`` summarizes the sender's link-state graph.  ``requester`` has three meanings:

    - with ``via``: the sender, which hears nothing from ``node`` (see ``links.witness``);
    - with only ``family``: the node to which the receiver should test its tunnel;
    - otherwise: the member whose IndirectPing has caused this ping.
    """

    seq: int
    node: str
    source_ip: int = 0
    source_port: int = 0
    source_node: str = ""
    requester: str = ""
    is_link_test: bool = False
    via: int = 0
    family: int = 0
    digest: int = 0
    is_full_sized: bool = False


class IndirectPing(NamedTuple):
    """Asks a third member to ping ``node``; with ``nack`` it reports a missing response."""

    seq: int
    ip: int
    port: int
    node: str
    nack: bool = False
    source_ip: int = 0
    source_port: int = 0
    source_node: str = ""


class Ack(NamedTuple):
    """Answers a Ping.  serf's ``payload`` is its network coordinate."""

    seq: int
    payload: bytes = b""


class Nack(NamedTuple):
    """Answers an IndirectPing whose node is silent."""

    seq: int


class Suspect(NamedTuple):
    """``accuser`` hears nothing from ``node``."""

    incarnation: int
    node: str
    accuser: str


class Alive(NamedTuple):
    """A member's own record; a greater ``incarnation`` replaces a smaller one."""

    incarnation: int
    node: str
    ip: int
    port: int
    meta: bytes = b""
    versions: bytes = SERF_VERSIONS


class Dead(NamedTuple):
    """``node`` failed, or it left if it is itself the ``accuser``."""

    incarnation: int
    node: str
    accuser: str


class User(NamedTuple):
    """A message of the program that uses memberlist, such as serf."""

    payload: bytes


class ErrorResponse(NamedTuple):
    """Why a stream was not answered."""

    reason: str


Message = Ping | IndirectPing | Ack | Nack | Suspect | Alive | Dead | User | ErrorResponse

_USER_TYPE: Final = bytes((MessageType.USER,))
_VERSIONS: Final = octets("Vsn", 6)
_SOURCE: Final = (address("SourceAddr"), number("SourcePort", 16), text("SourceNode"))
_ACCUSATION: Final = (number("Incarnation", 32), text("Node"), text("From"))
_TYPES: Final[dict[int, Any]] = {
    MessageType.PING: (
        Ping,
        (
            number("SeqNo", 32),
            text("Node"),
            *_SOURCE,
            text("AskedBy")._replace(optional=True),
            truth("Link")._replace(optional=True),
            address("Via")._replace(optional=True),
            number("Family", 8)._replace(optional=True),
            number("Digest", 32)._replace(optional=True),
            truth("Full")._replace(optional=True),
        ),
    ),
    MessageType.INDIRECT_PING: (
        IndirectPing,
        (
            number("SeqNo", 32),
            address("Target"),
            number("Port", 16),
            text("Node"),
            truth("Nack"),
            *_SOURCE,
        ),
    ),
    MessageType.ACK: (Ack, (number("SeqNo", 32), octets("Payload"))),
    MessageType.NACK: (Nack, (number("SeqNo", 32),)),
    MessageType.SUSPECT: (Suspect, _ACCUSATION),
    MessageType.ALIVE: (
        Alive,
        (
            number("Incarnation", 32),
            text("Node"),
            address("Addr"),
            number("Port", 16),
            octets("Meta", MAX_META),
            _VERSIONS,
        ),
    ),
    MessageType.DEAD: (Dead, _ACCUSATION),
    MessageType.ERROR: (ErrorResponse, (text("Error", MAX_REASON),)),
}
_MESSAGES: Final = MessageTable[Message](
    _TYPES, updates=(MessageType.SUSPECT, MessageType.ALIVE, MessageType.DEAD)
)


def parse_message(data: bytes) -> Message:
    """Read one message; GossipMessageError names its error."""
    if data[:1] == _USER_TYPE:
        return User(data[1:])
    message = _MESSAGES.parse(data)
    if message is None:
        raise GossipMessageError(f"unknown or unexpected message type {data[0]}")
    return message


def parse_map(kind: MessageType, value: object) -> Message:
    """Read a message whose map is unpacked already."""
    return _MESSAGES.parse_map(kind, value)


def emit_message(message: Message) -> bytes:
    """The octets of a message."""
    if isinstance(message, User):
        return _USER_TYPE + message.payload
    return _MESSAGES.emit(message)
