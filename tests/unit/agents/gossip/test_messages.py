"""memberlist's messages, packets and streams against octets that a real serf 0.9.4 sent."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core import lzw
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.messages import (
    Ack,
    Alive,
    Dead,
    IndirectPing,
    Nack,
    Ping,
    Suspect,
    User,
    emit_message,
    parse_message,
)
from podwire.agents.gossip.core.packets import MAX_UNPACKED, parse_packet
from podwire.agents.gossip.core.streams import (
    MAX_STREAM,
    MemberRecord,
    MemberState,
    PushPull,
    StreamReader,
)
from tests.support.networks.gossip_compression import compress, compressed_packet, compressed_stream

LOOPBACK = 0x7F000001
PING = bytes.fromhex(
    "0085a55365714e6f01a44e6f6465a66b7562652d31aa536f7572636541646472a47f000001"
    "aa536f75726365506f7274cd1f0aaa536f757263654e6f6465a66b7562652d30"
)
# Its gossip after a join: two alive messages and one of serf in a compound, compressed, with a CRC.
GOSSIP = bytes.fromhex(
    "0c366e6a6e0982a4416c676f00a3427566da009e000f0c00908420000b040c910a42868c1c527f9a0048b02a899b31"
    "61e4b8094327cd1b37014835294327ccaa7f8148c979c3a6cca8316ed29072f2864c19536bea8829d3020629286fe4"
    "d069f641c1282b73dc980a504080800205122e6cf830228000152f66dcd8f163c891254fa65cd972d49d326266d6bc"
    "29a74c18363d7f061d5af468d2a54d9f1640104050292654d2b4291392a64d536ddff60c08"
)
# Its whole state, which it sends when it joins.
STATE = bytes.fromhex(
    "0982a4416c676f00a3427566da00d8000d0c22a5e44d1a37c34a397943a6cc9c00acaacc2923670a9d3074ca3029e3"
    "a69900278748052143460ea93f4d00045895c4cd983072dc604cf3c64d00524dca5c5cf52f1029396fd8941975a78c"
    "18524ec2b429634a4e99306c5ac02005e58d1c3acd3e28286511631900a3accc71632a400101020a9c35a4aa881d8e"
    "74985049b3348029b770e77013000098dfbf80030b1e4cb8b0e1c388132b5eccb8b1e3c790234b9e4cb9b2e5cb9833"
    "6bdeccb8945cba65566e344327671b3114e7405215a50ec53c9febb2ea4aa7ce9cd80e03357d1a15068080"
)


def test_a_ping_octet_by_octet() -> None:
    ping = Ping(1, "kube-1", LOOPBACK, 7946, "kube-0")
    assert emit_message(ping) == PING
    assert parse_message(PING) == ping


def test_messages_are_as_long_as_memberlist_s() -> None:
    big, node = 1 << 20, "kube-1"
    indirect = IndirectPing(big, LOOPBACK, 7946, node, True, LOOPBACK, 7946, "kube-0")
    assert len(emit_message(indirect)) == 99
    sizes = [len(emit_message(m)) for m in (Ack(big), Nack(big), Suspect(1, node, node))]
    assert sizes == [22, 13, 39]
    assert len(emit_message(Dead(1, node, node))) == 39
    assert len(emit_message(Alive(1, node, LOOPBACK, 7946))) == 62


def test_what_a_real_serf_gossips() -> None:
    first, second, third = parse_packet(GOSSIP)
    assert first == Alive(1, "kube-0", 0x7F4D0009, 7946, b"\xff\x81\xa4role\xa3cni")
    assert isinstance(second, Alive)
    assert second.node == "real-0"
    assert third == User(b"\x01\x82\xa5LTime\x01\xa4Node\xa6real-0")


def test_what_a_real_serf_sends_when_it_joins_octet_by_octet() -> None:
    reader = StreamReader()
    for octet in STATE[:-1]:
        assert reader.receive_data(bytes((octet,))) is None
    state = reader.receive_data(STATE[-1:])
    assert isinstance(state, PushPull)
    assert state.join
    assert state.members == (
        MemberRecord("real-0", 0x7F4D0001, 7946, b"\xff\x81\xa4role\xa3web", 1, MemberState.ALIVE),
    )
    assert state.user_state.startswith(b"\x02\x86\xaaEventLTime\x01")


def test_compressed_data_is_the_same_as_go_s() -> None:
    packed = STATE[15:]
    assert compress(lzw.decompress(packed, MAX_STREAM)) == packed


@pytest.mark.parametrize(
    ("packet", "reason"),
    [
        (b"", "empty message"),
        (b"\xc8", "type 200"),
        (b"\x06\x80", "type 6"),
        (PING[:-1], "not msgpack"),
        (PING + b"\x00", "not msgpack"),
        (b"\x00\x90", "Ping: expected a map, got "),
        (b"\x02\x81\xa5SeqNo\xff", "Ack: SeqNo: -1 is not a 32-bit number"),
        (b"\x02\x81\xa5SeqNo\xcf" + b"\xff" * 8, "SeqNo: .* is not a 32-bit number"),
        (b"\x03\x81\xa4Node\xa1\xff", "Suspect: Node: .* is not UTF-8"),
        (b"\x04\x81\xa4Addr\xa3abc", "Alive: Addr: .* is not an IPv4 address"),
        (b"\x04\x81\xa4Meta\xda\x02\x01" + b"x" * 513, "Meta: 513 bytes, at most 512"),
        (b"\x04\x81\xa4Meta\xdb\xff\xff\xff\xff", "not msgpack"),
        (b"\x00\xdf\xff\xff\xff\xff", "not msgpack"),
        (b"\x00" + b"\x91" * 5000, "not msgpack"),
        (b"\x07", "Compound: missing message count"),
        (b"\x07\x02\x00\x01", "Compound: got 4 bytes"),
        (b"\x07\x01\x00\xff\x08", "Compound: got 5 bytes, but the lengths add up to 259"),
        (b"\x07\x01\x00\x03\x07\x00\x00", "type 7"),
        (b"\x0c\x00\x00", "checksum"),
        (GOSSIP[:-1] + b"\x09", "checksum"),
        (GOSSIP[5:-2], "not msgpack"),
        (b"\x09\x82\xa4Algo\x01\xa3Buf\xa0", "algorithm 1"),
        (b"\x09\x82\xa4Algo\x00\xa3Buf\xa0", "no end code"),
        (b"\x09\x82\xa4Algo\x00\xa3Buf\xa2\xff\xff", "code 511 is not in the table yet"),
        (b"\xf4", "label"),
        (b"\xf4\x05ab", "label"),
        (b"\xf4\x04blue" + PING, "label b'blue' does not match this cluster's label b''"),
    ],
)
def test_an_invalid_packet_is_rejected_with_the_reason(packet: bytes, reason: str) -> None:
    with pytest.raises(GossipMessageError, match=reason):
        parse_packet(packet)


def test_data_that_would_grow_without_end_is_rejected() -> None:
    bomb = compressed_packet([emit_message(User(bytes(MAX_UNPACKED)))])
    assert len(bomb) < 1000
    with pytest.raises(GossipMessageError, match="more than 65507 bytes"):
        parse_packet(bomb)


def test_a_stream_that_would_grow_without_end_is_rejected() -> None:
    stream = compressed_stream(User(bytes(MAX_UNPACKED)))
    assert len(stream) < 1000
    assert StreamReader().receive_data(stream) == User(bytes(MAX_UNPACKED))
    with pytest.raises(GossipMessageError, match="more than 65507 bytes"):
        StreamReader(max_unpacked=MAX_UNPACKED).receive_data(stream)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\x05\x80", "type 5"),
        (b"\x06\x83\xa5Nodes\xce\xff\xff\xff\xff\xa4Join\xc3\xacUserStateLen\x00\x90", "a map"),
        (b"\x06\x81\xacUserStateLen\xce\xff\xff\xff\xff", "length 4294967295 exceeds"),
        (b"\x08\x81\xaaUserMsgLen\xce\x7f\xff\xff\xff", "length 2147483647 exceeds"),
        (b"\x06\x81\xa5Nodes\x01\x81\xa5State\x04", "PushPull: State: 4 is not known"),
        (b"\x06\x81\xa5Nodes\xdd\xff\xff\xff\xff", "not msgpack"),
        (b"\x02\x80\x00", "1 trailing bytes"),
        (b"\x0a\x00\x00\x00\x01x", "encrypted, but this cluster has no key"),
        (b"\xf4\x04blue\x02\x80", "label b'blue'"),
        (STATE[:1] + b"\x82\xa4Algo\x00\xa3Buf\xa0", "no end code"),
    ],
)
def test_an_invalid_stream_is_rejected_with_the_reason(data: bytes, reason: str) -> None:
    with pytest.raises(GossipMessageError, match=reason):
        StreamReader().receive_data(data)


def test_compressed_data_must_be_complete() -> None:
    packed = compress(b"\x08\x81\xaaUserMsgLen\x09short")
    data = b"\x09\x82\xa4Algo\x00\xa3Buf" + bytes((0xA0 | len(packed),)) + packed
    with pytest.raises(GossipMessageError, match="is truncated"):
        StreamReader().receive_data(data)
