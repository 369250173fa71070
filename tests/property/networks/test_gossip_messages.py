"""memberlist's messages round-trip; any other bytes raise only the parser's error."""

from __future__ import annotations

import contextlib
import random

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.gossip.core import lzw
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.messages import (
    Ack,
    Alive,
    Dead,
    ErrorResponse,
    IndirectPing,
    Nack,
    Ping,
    Suspect,
    User,
    emit_message,
    parse_message,
)
from podwire.agents.gossip.core.packets import emit_packet, parse_packet
from podwire.agents.gossip.core.streams import (
    MemberRecord,
    MemberState,
    PushPull,
    StreamReader,
    emit_stream,
)
from tests.support.networks.gossip_compression import compress, compressed_packet, compressed_stream
from tests.support.strategies import UNICODE

U16, U32 = st.integers(0, 2**16 - 1), st.integers(0, 2**32 - 1)
NAMES = st.text(UNICODE, max_size=60)
META = st.binary(max_size=512)
VERSIONS = st.binary(min_size=6, max_size=6)
FAMILIES = st.sampled_from((0, 4, 6))
PINGS = st.builds(Ping, U32, NAMES, U32, U16, NAMES, NAMES, st.booleans(), U32, FAMILIES, U32)
IN_PACKETS = st.one_of(
    PINGS,
    st.builds(IndirectPing, U32, U32, U16, NAMES, st.booleans(), U32, U16, NAMES),
    st.builds(Ack, U32, st.binary(max_size=200)),
    st.builds(Nack, U32),
    st.builds(Suspect, U32, NAMES, NAMES),
    st.builds(Alive, U32, NAMES, U32, U16, META, VERSIONS),
    st.builds(Dead, U32, NAMES, NAMES),
    st.builds(User, st.binary(max_size=300)),
    st.builds(ErrorResponse, NAMES),
)
MEMBERS = st.builds(
    MemberRecord, NAMES, U32, U16, META, U32, st.sampled_from(MemberState), VERSIONS
)
STATES = st.builds(
    PushPull, st.lists(MEMBERS, max_size=5).map(tuple), st.booleans(), st.binary(max_size=300)
)
IN_STREAMS = st.one_of(
    STATES,
    st.builds(User, st.binary(max_size=2000)),
    PINGS,
    st.builds(Ack, U32, st.binary(max_size=200)),
    st.builds(ErrorResponse, NAMES),
)
KEYS = st.sampled_from([None, KeyRing([b"k" * 16], random.Random(0).randbytes)])
LABELS = st.binary(max_size=20)


@given(IN_PACKETS)
def test_every_message_round_trips(message: Ping) -> None:
    assert parse_message(emit_message(message)) == message


@given(st.lists(IN_PACKETS, min_size=1, max_size=8), st.booleans(), st.booleans(), KEYS, LABELS)
def test_every_packet_round_trips(
    messages: list[Ping], crc: bool, compressed: bool, keys: KeyRing | None, label: bytes
) -> None:
    emitted = [emit_message(message) for message in messages]
    packet = (compressed_packet if compressed else emit_packet)(
        emitted, crc=crc, keys=keys, label=label
    )
    assert parse_packet(packet, keys=keys, label=label) == messages


@given(IN_STREAMS, st.booleans(), KEYS, LABELS, st.integers(1, 100))
def test_every_stream_round_trips_in_chunks_of_any_size(
    message: PushPull, compressed: bool, keys: KeyRing | None, label: bytes, size: int
) -> None:
    data = (compressed_stream if compressed else emit_stream)(message, keys=keys, label=label)
    reader = StreamReader(keys=keys, label=label)
    pieces = [data[at : at + size] for at in range(0, len(data), size)]
    answers = [reader.receive_data(piece) for piece in pieces]
    assert answers == [None] * (len(pieces) - 1) + [message]


@given(st.binary(max_size=3000))
def test_compressed_data_round_trips(data: bytes) -> None:
    assert lzw.decompress(compress(data), len(data)) == data


@given(
    st.one_of(
        st.binary(), st.tuples(st.integers(0, 13), st.binary()).map(lambda t: bytes([t[0]]) + t[1])
    )
)
def test_any_bytes_parse_or_raise_a_message_error(data: bytes) -> None:
    with contextlib.suppress(GossipMessageError):
        parse_packet(data)
    with contextlib.suppress(GossipMessageError):
        StreamReader().receive_data(data)


@given(st.lists(IN_PACKETS, min_size=1, max_size=3), st.data())
def test_a_damaged_packet_parses_or_raises_a_message_error(
    messages: list[Ping], data: st.DataObject
) -> None:
    emitted = [emit_message(message) for message in messages]
    packet = bytearray(compressed_packet(emitted))
    place = data.draw(st.integers(0, len(packet) - 1))
    packet[place] = data.draw(st.integers(0, 255))
    with contextlib.suppress(GossipMessageError):
        parse_packet(bytes(packet))
