"""The boundaries of the values in messages, tags and streams."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core import lzw, streams
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.messages import Ack, User, emit_message
from podwire.agents.gossip.core.msgpack_fields import address, choice, number, octets, text, truth
from podwire.agents.gossip.core.packets import emit_packet, parse_packet
from podwire.agents.gossip.core.streams import MemberState, StreamReader, emit_stream
from podwire.agents.gossip.core.tags import NodeTags, emit_tags, parse_tags
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix

MAPPED = bytes(10) + b"\xff\xff"


@pytest.mark.parametrize(
    ("field", "absent", "accepted", "rejected"),
    [
        (number("n", 8), 0, {0: 0, 255: 255}, [-1, 256, True, b"1"]),
        (choice("n", MemberState), MemberState.ALIVE, {3: MemberState.LEFT}, [4]),
        (octets("n", 2), b"", {None: b"", b"12": b"12"}, [b"123", 1]),
        (text("n", 2), "", {"é".encode(): "é"}, [b"\xff", b"123"]),
        (truth("n"), False, {True: True}, [1, None]),
        (
            address("n"),
            0,
            {None: 0, b"": 0, b"\0\0\1\2": 258, MAPPED + b"\0\0\1\2": 258},
            [bytes(16), bytes(5), MAPPED + bytes(5), 5, [0] * 4, [0] * 16],
        ),
    ],
    ids=["number", "choice", "octets", "text", "truth", "address"],
)
def test_a_field_accepts_exactly_the_values_of_its_type(field, absent, accepted, rejected) -> None:
    assert field.absent == absent
    assert {value: field.read(value) for value in accepted} == accepted
    for value in rejected:
        with pytest.raises(GossipMessageError):
            field.read(value)


def node_meta(**tags: str) -> bytes:
    return emit_tags({"addr": "10.0.0.1", "ports": "1,65535", **tags})


def test_both_ports_of_a_node_are_between_1_and_65535() -> None:
    assert NodeTags.parse(node_meta()) == NodeTags(0x0A000001, (), 1, 65535)
    assert NodeTags.are_in(node_meta(ports="65535,1"))
    for ports in ("0,1", "1,0", "65536,1", "1,65536", "1"):
        assert not NodeTags.are_in(node_meta(ports=ports))


@pytest.mark.parametrize(
    "meta", [node_meta(addr6="10.0.0.1"), node_meta(podcidr6="10.0.0.0/8"), emit_tags({"a": 1})]
)
def test_tags_are_strings_and_the_ipv6_tags_have_no_ipv4_addresses(meta) -> None:
    with pytest.raises(GossipMessageError, match=r"is not IPv6|are not strings"):
        NodeTags.parse(meta)


def test_further_subnets_omit_the_octets_that_repeat_but_keep_the_last() -> None:
    networks = ("10.1.0.0", "10.1.2.0", "10.1.2.16", "10.1.2.16", "10.1.3.0", "11.0.0.0")
    tags = NodeTags(1, tuple(Prefix.parse(f"{network}/28") for network in networks), 1, 2)
    assert parse_tags(tags.emit())["blocks"] == "10.1.2.0,16,16,3.0,11.0.0.0"
    assert NodeTags.parse(tags.emit()) == tags


def test_other_tags_cannot_replace_a_node_s_own_and_displace_only_its_link_report() -> None:
    tags = NodeTags(1, (), 1, 2)
    assert tags.emit({"podcidr": "10.0.0.0/8"}) == tags.emit()
    room = 512 - len(tags.emit({"note": "x" * 300})) + 300
    fitting, overfull = (parse_tags(tags.emit({"note": "x" * size})) for size in (room, room + 1))
    assert ("links" in fitting, "links" in overfull) == (True, False)


def test_a_stream_may_be_exactly_as_long_as_the_limit(monkeypatch) -> None:
    data = emit_stream(User(bytes(50)))
    monkeypatch.setattr(streams, "MAX_STREAM", len(data))
    assert StreamReader().receive_data(data) == User(bytes(50))
    with pytest.raises(GossipMessageError, match="the stream exceeds"):
        StreamReader().receive_data(data + b"x")


def test_compressed_data_may_be_exactly_as_long_as_the_limit() -> None:
    # The codes of 9 bits for "a", "b" and the end.
    data = (ord("a") | ord("b") << 9 | lzw.END << 18).to_bytes(4, "little")
    assert lzw.decompress(data, limit=2) == b"ab"
    with pytest.raises(GossipMessageError, match="more than 1 bytes"):
        lzw.decompress(data, limit=1)


def test_a_packet_is_its_only_message_or_a_compound_of_any_other_number() -> None:
    ack = emit_message(Ack(1))
    assert (emit_packet([ack]), emit_packet([]), parse_packet(b"\7\0")) == (ack, b"\7\0", [])


@pytest.mark.parametrize(
    ("size", "first", "hints"), [(29, 1, True), (28, 1, False), (29, 2, False)]
)
def test_only_a_packet_that_could_be_encrypted_gets_a_hint_about_keys(size, first, hints) -> None:
    with pytest.raises(GossipMessageError) as caught:
        parse_packet(bytes([first]) + bytes(size - 1))
    assert ("this cluster has no key" in str(caught.value)) == hints


def test_a_keyring_needs_a_key_and_can_seal_an_empty_message() -> None:
    with pytest.raises(UsageError, match="at least one key"):
        KeyRing([], bytes)
    keys = KeyRing([bytes(16)], bytes)
    sealed = keys.seal(b"", b"")
    assert keys.open(sealed, b"") == b""
    for data in (sealed[:-1], b"\2" + sealed[1:]):
        with pytest.raises(GossipMessageError, match="the message is not encrypted"):
            keys.open(data, b"")


def test_invalid_msgpack_is_rejected_with_a_reason_even_if_the_library_gives_none() -> None:
    for parse in (parse_packet, StreamReader().receive_data):
        with pytest.raises(GossipMessageError, match=r"^not msgpack: \w"):
            parse(b"\2\xc1")
