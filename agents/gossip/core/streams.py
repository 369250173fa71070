"""Messages over TCP: full state, long messages, and pings where UDP is blocked.

A stream has one message in each direction.  From the outside in: label, encryption, compression,
message.  Source: hashicorp/memberlist, net.go.
"""

from __future__ import annotations

import enum
import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

import msgpack

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.messages import (
    MAX_META,
    SERF_VERSIONS,
    Ack,
    ErrorResponse,
    MessageType,
    Ping,
    User,
    emit_message,
    parse_map,
)
from podwire.agents.gossip.core.msgpack_fields import (
    MAX_FIELDS,
    address,
    choice,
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
from podwire.agents.gossip.core.packets import decompress, emit_label

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.agents.gossip.core.keyring import KeyRing

# Of one stream, packed and unpacked: 1000 members with all the Meta they may have are 0.6 MB.
# memberlist takes 20 MiB, and 40 MiB unpacked.
MAX_STREAM: Final = 8 << 20
_LENGTH_SIZE: Final = 4


class MemberState(enum.IntEnum):
    """The state of a member as others see it; serf calls DEAD "failed"."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3


class MemberRecord(NamedTuple):
    """One member's record in a state exchange."""

    name: str
    ip: int
    port: int
    meta: bytes
    incarnation: int
    state: MemberState
    versions: bytes = SERF_VERSIONS


class PushPull(NamedTuple):
    """All that a member knows; ``join`` if it is new here.  ``user_state`` is serf's."""

    members: tuple[MemberRecord, ...]
    join: bool = False
    user_state: bytes = b""


StreamMessage = PushPull | User | Ping | Ack | ErrorResponse

_PUSH_PULL: Final = (number("Nodes", 32), number("UserStateLen", 32), truth("Join"))
_USER: Final = (number("UserMsgLen", 32),)
_MEMBER: Final = (
    text("Name"),
    address("Addr"),
    number("Port", 16),
    octets("Meta", MAX_META),
    number("Incarnation", 32),
    choice("State", MemberState),
    octets("Vsn", 6),
)
# Records that are remembered: each state has those of all members, and few differ from the last.
REMEMBERED: Final = 4096
_MAPS: Final = (MessageType.PING, MessageType.ACK, MessageType.ERROR)


def emit_stream(
    message: StreamMessage,
    *,
    keys: KeyRing | None = None,
    label: bytes = b"",
) -> bytes:
    """All that is sent in one direction of a stream."""
    data = _emit(message)
    if keys is not None:
        size = len(data) + keys.overhead
        head = bytes((MessageType.ENCRYPTED,)) + size.to_bytes(_LENGTH_SIZE, "big")
        data = head + keys.seal(data, head + label)
    return emit_label(label) + data


class StreamReader:
    """Reads the one message of a stream from pieces of any size."""

    def __init__(
        self, *, keys: KeyRing | None = None, label: bytes = b"", max_unpacked: int = MAX_STREAM
    ) -> None:
        self._input = _Input()
        self._reading = _read(self._input, keys, label, max_unpacked)

    def receive_data(self, data: bytes) -> StreamMessage | None:
        """Return the message once it is complete; raises GossipMessageError for invalid data."""
        self._input.feed(data)
        try:
            next(self._reading)
        except StopIteration as end:
            return cast("StreamMessage", end.value)
        return None


class _Input:
    """Octets and msgpack values in turn, from data that is still arriving."""

    def __init__(self, complete: bytes | None = None) -> None:
        # Nothing that is read here has a list in it.
        self._unpacker = msgpack.Unpacker(
            raw=True, max_buffer_size=MAX_STREAM, max_array_len=0, max_map_len=MAX_FIELDS
        )
        self._fed = bytearray()
        self._is_complete = complete is not None
        if complete is not None:
            self.feed(complete)

    def feed(self, data: bytes) -> None:
        self._fed += data
        if len(self._fed) > MAX_STREAM:
            raise GossipMessageError(f"the stream exceeds {MAX_STREAM} bytes")
        self._unpacker.feed(data)

    @property
    def left(self) -> int:
        return len(self._fed) - cast("int", self._unpacker.tell())

    def octets(self, size: int) -> Generator[None, None, bytes]:
        if size > MAX_STREAM:
            raise GossipMessageError(f"length {size} exceeds the limit of {MAX_STREAM}")
        while self.left < size:
            yield from self._more()
        return cast("bytes", self._unpacker.read_bytes(size))

    def packed_value(self) -> Generator[None, None, bytes]:
        start = cast("int", self._unpacker.tell())
        yield from self._next(self._unpacker.skip)
        return bytes(self._fed[start : self._unpacker.tell()])

    def value(self) -> Generator[None, None, Any]:
        return self._next(self._unpacker.unpack)

    def _next(self, read: Callable[[], Any]) -> Generator[None, None, Any]:
        while True:
            try:
                return read()
            except msgpack.OutOfData:
                yield from self._more()
            except (ValueError, msgpack.UnpackException) as error:
                raise GossipMessageError(f"not msgpack: {describe_error(error)}") from None

    def _more(self) -> Generator[None]:
        if self._is_complete:
            raise GossipMessageError("the encrypted or compressed data is truncated")
        yield


def _read(
    source: _Input, keys: KeyRing | None, label: bytes, max_unpacked: int
) -> Generator[None, None, StreamMessage]:
    first = yield from source.octets(1)
    there = b""
    if first[0] == MessageType.HAS_LABEL:
        size = yield from source.octets(1)
        there = yield from source.octets(size[0])
        first = yield from source.octets(1)
    if there != label:
        raise GossipMessageError(f"label {there!r} does not match this cluster's label {label!r}")
    if keys is not None:
        if first[0] != MessageType.ENCRYPTED:
            raise GossipMessageError("the stream is not encrypted, but this cluster has a key")
        length = yield from source.octets(_LENGTH_SIZE)
        sealed = yield from source.octets(int.from_bytes(length, "big"))
        _reject_trailing(source)
        source = _Input(keys.open(sealed, first + length + label))
        first = yield from source.octets(1)
    elif first[0] == MessageType.ENCRYPTED:
        raise GossipMessageError("the stream is encrypted, but this cluster has no key")
    if first[0] == MessageType.COMPRESSED:
        fields = yield from source.value()
        _reject_trailing(source)
        source = _Input(decompress(fields, max_unpacked))
        first = yield from source.octets(1)
    message = yield from _message(source, first[0])
    _reject_trailing(source)
    return message


def _reject_trailing(source: _Input) -> None:
    if source.left:
        raise GossipMessageError(f"{source.left} trailing bytes")


def _message(source: _Input, kind: int) -> Generator[None, None, StreamMessage]:
    if kind == MessageType.PUSH_PULL:
        head = yield from source.value()
        count, user_size, join = read_fields(head, _PUSH_PULL, "PushPull")
        members = []
        for _ in range(count):
            record = yield from source.packed_value()
            members.append(_parse_record(record))
        user_state = yield from source.octets(user_size)
        return PushPull(tuple(members), join, user_state)
    if kind == MessageType.USER:
        head = yield from source.value()
        payload = yield from source.octets(*read_fields(head, _USER, "User"))
        return User(payload)
    if kind not in _MAPS:
        raise GossipMessageError(f"unknown or unexpected message type {kind}")
    fields = yield from source.value()
    return cast("StreamMessage", parse_map(MessageType(kind), fields))


@functools.lru_cache(REMEMBERED)
def _parse_record(data: bytes) -> MemberRecord:
    return MemberRecord(*read_fields(unpack(data), _MEMBER, "PushPull"))


@functools.lru_cache(REMEMBERED)
def _emit_record(record: MemberRecord) -> bytes:
    return pack(write_fields(record, _MEMBER))


def _emit(message: StreamMessage) -> bytes:
    match message:
        case PushPull(members, join, user_state):
            head = write_fields((len(members), len(user_state), join), _PUSH_PULL)
            rows = map(_emit_record, members)
            return b"".join((bytes((MessageType.PUSH_PULL,)), pack(head), *rows, user_state))
        case User(payload):
            return bytes((MessageType.USER,)) + pack({"UserMsgLen": len(payload)}) + payload
        case _:
            return emit_message(message)
