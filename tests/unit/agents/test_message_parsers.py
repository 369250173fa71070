"""The messages that captures show, and the bytes that must give none."""

from __future__ import annotations

import copy
import itertools
import json
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents import networks
from podwire.agents.bird.core.messages.attribute_encoder import encode
from podwire.agents.bird.core.messages.attributes import Attrs, path_prepend
from podwire.agents.bird.core.messages.message import KEEPALIVE_MESSAGE
from podwire.agents.bird.core.messages.update import announcements, end_of_rib, withdrawals
from podwire.agents.bird.core.net import Afi, Net, parse_address
from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.links.report import Report, with_report
from podwire.agents.gossip.core.messages import Alive, Ping, Suspect, User, emit_message
from podwire.agents.gossip.core.packets import MAX_UNPACKED, emit_packet
from podwire.agents.gossip.core.serf.messages import UserEvent, emit_serf
from podwire.agents.gossip.core.streams import MemberRecord, MemberState, PushPull, emit_stream
from podwire.agents.gossip.core.tags import NodeTags
from podwire.agents.message_parsers import cluster_parsers
from podwire.agents.weave.core.channel import Peer, PeerConnection
from podwire.agents.weave.core.ipam import messages as ipam
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.records import DEFINITIONS, emit_record
from podwire.emulator.net.wire.messages import MAX_MESSAGES, parse_messages
from podwire.emulator.net.wire.sleeve import MeshFrame
from podwire.networks import MessageParser, Prefix, ProtocolMessage, parse_ip
from tests.support.networks.gossip_compression import compressed_packet, compressed_stream

PARSERS = (*cluster_parsers(networks.find("weave")), *networks.find("own.py").message_parsers())
BGP, ROUTED = ("tcp", 179), ("udp", 1021)
GOSSIP, GOSSIP_STREAM = ("udp", 7946), ("tcp", 7946)
SLEEVE, MESH = ("udp", 6783), ("tcp", 6783)


def parse(service: tuple[str, int], payload: bytes) -> tuple[ProtocolMessage, ...]:
    transport, port = service
    return parse_messages(PARSERS, transport, (40000, port), payload)


def update(prefix: str, next_hop: str, *, as4: bool = True) -> bytes:
    net, address = Net.parse(prefix), parse_address(next_hop)
    attrs = Attrs(0, path_prepend(b"", 64512), address)
    block = encode(attrs, as4=as4, next_hop=net.afi is Afi.IPV4)
    return b"".join(announcements(net.afi, block, address, [net.key], 4096))


def framed(body: bytes) -> bytes:
    return len(body).to_bytes(4, "big") + body


def unicast(payload: bytes) -> bytes:
    return framed(Gossip("IPallocation", 1, payload, 2).emit(Tag.UNICAST))


def sleeve(frame: bytes) -> bytes:
    one, two = (name.to_bytes(6, "big") for name in (1, 2))
    return one + MeshFrame(one, two, frame).emit()


IP = parse_ip("10.0.0.1")
UPDATE = update("10.1.0.64/26", "10.0.0.1")
UPDATE_TEXT = "BGP UPDATE: announced 10.1.0.64/26, next_hop 10.0.0.1, as_path 64512, origin IGP"
TAGS = NodeTags(IP, (Prefix.parse("10.244.1.0/24"),), 8472, 8473).emit()
META = with_report(TAGS, Report(down=frozenset({IP + 1, IP + 3})))
RECORD_TEXT = "incarnation 7, address 10.0.0.1, subnets 10.244.1.0/24, links_down 10.0.0.2 10.0.0.4"
RUMORS = [emit_message(Ping(5, "b", is_link_test=True)), emit_message(Suspect(7, "a", "c"))]
RUMORS_TEXT = (
    "gossip ping: seq 5, node b, flags link-test; gossip suspect: node a, incarnation 7, accuser c"
)
SYNC = PushPull((MemberRecord("a", IP, 7946, META, 7, MemberState.DEAD),), join=True)
SYNC_TEXT = f"gossip sync: join True, members 1; gossip member: node a, state dead, {RECORD_TEXT}"
PEER = Peer(1, "a", 9, connections=(PeerConnection(2, "10.0.0.2:6783", True, True),))
RING = ipam.RingState(IP, IP + 8, 1, (ipam.Entry(IP, 1, 0, 8),), (1,))
SENDER = "sender 00:00:00:00:00:01"
ENDS = f"{SENDER}, destination 00:00:00:00:00:02"
SAMPLES = {
    "update": (BGP, UPDATE, UPDATE_TEXT),
    "other-bgp-port": (("tcp", 17900), UPDATE, UPDATE_TEXT),
    "two-byte-as": (BGP, update("10.1.0.64/26", "10.0.0.1", as4=False), UPDATE_TEXT),
    "ipv6-update": (
        BGP,
        update("fd00::40/122", "fd01::1"),
        "BGP UPDATE: announced fd00::40/122, next_hop fd01::1, as_path 64512, origin IGP",
    ),
    "end-of-rib": (BGP, end_of_rib(Afi.IPV6), "BGP UPDATE: end_of_rib IPv6"),
    "compound": (GOSSIP, emit_packet(RUMORS, crc=True, label=b"lab"), RUMORS_TEXT),
    "compressed": (GOSSIP, compressed_packet(RUMORS), RUMORS_TEXT),
    "metallb": (("udp", 61946), emit_packet(RUMORS), RUMORS_TEXT),
    "link-report": (
        GOSSIP,
        emit_message(Alive(7, "a", IP, 7946, META)),
        f"gossip alive: node a, {RECORD_TEXT}",
    ),
    "event": (
        GOSSIP_STREAM,
        emit_stream(User(emit_serf(UserEvent(1, "deploy", b"\x1b[2J\n")))),
        r"gossip event: name deploy, payload \x1b[2J\n",
    ),
    "sync": (GOSSIP_STREAM, emit_stream(SYNC, label=b"lab"), SYNC_TEXT),
    "compressed-sync": (GOSSIP_STREAM, compressed_stream(SYNC), SYNC_TEXT),
    "heartbeat": (SLEEVE, sleeve(bytes(22)), f"mesh heartbeat: {ENDS}"),
    "mtu-probe": (SLEEVE, sleeve(bytes(566)), f"mesh mtu-probe: {ENDS}, mtu 552"),
    "ack": (MESH, framed(b"\7\0\3\2\x28"), "mesh ack: of mtu-probe, mtu 552"),
    "handshake": (MESH, b"weave\1\2\0", "mesh handshake: version 2, encrypted False"),
    "features": (MESH, framed(Introduction(PEER, 1).emit()), f"mesh features: {SENDER}, node a"),
    "topology": (
        MESH,
        framed(Gossip("topology", 1, DEFINITIONS + b"".join(emit_record(PEER))).emit(Tag.GOSSIP)),
        f"mesh topology: {SENDER}, nodes a, connections (a 10.0.0.2:6783)",
    ),
    "space-request": (
        MESH,
        unicast(b"\0" + ipam.emit_range(ipam.AddressRange(IP, IP + 8))),
        f"mesh space-request: {ENDS}, start 10.0.0.1, end 10.0.0.9",
    ),
    "ring": (
        MESH,
        unicast(b"\1" + ipam.emit_state(ipam.GossipState(0, {1: "a"}, None, RING))),
        f"mesh IPAM: {ENDS}, ring (10.0.0.1 a)",
    ),
    "dict": (ROUTED, b'["lsa",{"seq":0,"cost":{"a":1}}]', "routed lsa: seq 0, cost (a 1)"),
    "list": (ROUTED, b'["hello",["a","b"]]', "routed hello: body a b"),
}


@pytest.mark.parametrize("name", SAMPLES)
def test_a_payload_is_decoded_only_if_it_is_complete(name: str) -> None:
    service, payload, text = SAMPLES[name]
    assert "; ".join(map(str, parse(service, payload))) == text
    assert not [size for size in range(len(payload)) if parse(service, payload[:size])]


@given(st.sampled_from(sorted(SAMPLES)), st.integers(0, 1000), st.binary(min_size=1, max_size=4))
def test_damaged_bytes_give_at_most_plain_values(name: str, position: int, damage: bytes) -> None:
    service, payload, _ = SAMPLES[name]
    position %= len(payload)
    for message in parse(service, payload[:position] + damage + payload[position + len(damage) :]):
        assert str(message).isprintable()
        json.dumps(dict(message.fields))


@pytest.mark.parametrize("service", [BGP, GOSSIP, GOSSIP_STREAM, SLEEVE, MESH, ROUTED])
def test_random_bytes_give_no_message(service: tuple[str, int]) -> None:
    rng = random.Random(1)
    for first in range(256):
        noise = bytes((first,)) + rng.randbytes(rng.randrange(16, 200))
        assert not parse(service, noise)
        # Weave encrypts only what follows the length.
        assert not parse(service, framed(noise))


def test_encrypted_gossip_gives_no_message() -> None:
    keys = KeyRing([bytes(16)], random.Random(1).randbytes)
    for _ in range(256):
        assert not parse(GOSSIP, emit_packet(RUMORS, keys=keys))
    assert not parse(GOSSIP_STREAM, emit_stream(SYNC, keys=keys))


def test_data_that_expands_or_nests_too_far_gives_no_message() -> None:
    huge = PushPull((), user_state=bytes(MAX_UNPACKED))
    assert not parse(GOSSIP_STREAM, compressed_stream(huge))
    assert not parse(GOSSIP, compressed_packet([*RUMORS, emit_message(User(bytes(MAX_UNPACKED)))]))
    assert not parse(ROUTED, b'["deep",' + b"[" * 100 + b"]" * 101)


@given(st.none() | st.integers(0, 0xFFFF), st.sampled_from(Afi), st.data())
def test_path_identifiers_are_not_mistaken_for_prefixes(path_id, afi, data) -> None:
    length = data.draw(st.integers(0, afi.bits))
    net = Net(afi, data.draw(st.integers(0, 2**length - 1)) << afi.bits - length, length)
    key = net.key if path_id is None else path_id.to_bytes(4, "big") + net.key
    (message,) = parse(BGP, b"".join(withdrawals(afi, [key], 4096)))
    assert message.fields["withdrawn"] == (str(net),)


def test_a_segment_from_the_middle_of_a_stream_has_its_complete_bgp_messages() -> None:
    segment = b"\x0a\xff" + UPDATE + KEEPALIVE_MESSAGE + UPDATE[:30]
    assert [message.kind for message in parse(BGP, segment)] == ["UPDATE", "KEEPALIVE"]
    assert not parse(("tcp", 80), segment)


def test_a_faulty_parser_cannot_end_a_capture() -> None:
    hello = ProtocolMessage("own", "hello")

    def failing(payload: bytes):
        yield hello
        raise KeyError

    endless = MessageParser("udp", 2, lambda payload: itertools.repeat(hello))
    parsers = [MessageParser("udp", 1, failing), endless]
    assert parse_messages(parsers, "udp", (1, 2), b"x") == (hello,)
    assert len(parse_messages(parsers, "udp", (2, 3), b"x")) == MAX_MESSAGES
    assert not parse_messages(parsers, "tcp", (1, 2), b"x")


def test_a_message_is_an_immutable_value() -> None:
    (message,) = parse(BGP, UPDATE)
    assert {message} == {copy.deepcopy(message)}
    with pytest.raises(TypeError):
        message.fields["med"] = 1
