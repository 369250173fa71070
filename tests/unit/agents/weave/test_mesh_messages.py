"""Mesh messages: bytes from a peer built with upstream's library, and rejections."""

from __future__ import annotations

import pytest

from podwire.agents.weave.core.channel import MeshError, Peer, PeerConnection
from podwire.agents.weave.core.gob import STRING, Decoder, Map, encode
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.names import describe, format_name, parse_name
from podwire.agents.weave.core.mesh.records import DEFINITIONS, emit_record, parse_payload
from podwire.agents.weave.core.mesh.targets import Address

NAME, GOLDEN = 0x020000000002, 0x0200000000AA
# What the library (Debian's 0.1+git20180323) sent to a peer called "golden".
FEATURES = bytes.fromhex(
    "0eff81040102ff8200010c010c0000ff89ff82000707547275737465640566616c73650f506565724e616d65466c61"
    "766f7572036d6163044e616d651130323a30303a30303a30303a30303a3032084e69636b4e616d6502676f07536"
    "86f72744944043136353403554944133134313337383730313030343632343738303606436f6e6e49441338313439"
    "353736383237363833333635343835"
)
TOPOLOGY = bytes.fromhex(
    "040b0c0008746f706f6c6f6779090600fa020000000002fe01360a00fe013162ff830301010b7065657253756d6d61"
    "727901ff8400010601084e616d6542797465010a0001084e69636b4e616d65010c000103554944010600010756657273"
    "696f6e010600010753686f72744944010600010a48617353686f72744944010200000021ff84010602000000000201"
    "02676f01f8139ec7cb89de437e010201fe06760101000dff87020102ff880001ff8600005bff8503010111636f6e6e"
    "656374696f6e53756d6d61727901ff8600010401084e616d6542797465010a00010d52656d6f746554435041646472"
    "010c0001084f7574626f756e64010200010b45737461626c6973686564010200000020ff88000101060200000000aa"
    "010f3132372e302e302e313a34363234300201001bff8401060200000000aa0106676f6c64656e01fe3039024d0101"
    "0004ff880000"
)


def test_features_of_a_real_peer() -> None:
    introduction = Introduction.parse(FEATURES)
    assert introduction == Introduction(
        Peer(NAME, "go", 1413787010046247806, short_id=1654), 8149576827683365485
    )


def test_the_topology_of_a_real_peer() -> None:
    message = Gossip.parse(TOPOLOGY[0], TOPOLOGY[1:])
    assert (TOPOLOGY[0], message.channel, message.sender) == (Tag.GOSSIP, "topology", NAME)
    payload = parse_payload(message.payload, lambda peer: True)
    assert [peer for peer, _ in payload.records] == [
        Peer(
            NAME,
            "go",
            1413787010046247806,
            2,
            1654,
            (PeerConnection(GOLDEN, "127.0.0.1:46240", False, True),),
        ),
        Peer(GOLDEN, "golden", 12345, 0, 77),
    ]


def test_own_messages_are_read_as_they_were_written() -> None:
    ours = Introduction(Peer(NAME, "kube-0", 7, short_id=0), 9, True, ("sleeve",))
    assert Introduction.parse(ours.emit()) == ours
    unicast = Gossip("IPallocation", NAME, b"\0data", GOLDEN)
    octets = unicast.emit(Tag.UNICAST)
    assert Gossip.parse(octets[0], octets[1:]) == unicast


def test_a_topology_of_three_peers_is_as_small_as_upstreams() -> None:
    names = range(NAME, NAME + 3)
    peers = [
        Peer(
            name,
            "go",
            (1 << 63) + name,
            4,
            1000,
            tuple(
                PeerConnection(other, "127.0.0.2:6783", name < other, True)
                for other in names
                if other != name
            ),
        )
        for name in names
    ]
    payload = DEFINITIONS + b"".join(part for peer in peers for part in emit_record(peer))
    assert 407 <= len(payload) <= 503
    assert [peer for peer, _ in parse_payload(payload, lambda peer: True).records] == peers


def test_connections_in_another_form_than_the_usual_are_read_too() -> None:
    link = PeerConnection(GOLDEN, "[fe80::1%eth0]:6783", True, False)
    payload = DEFINITIONS + b"".join(emit_record(Peer(NAME, connections=(link,))))
    ((peer, _),) = parse_payload(payload, lambda peer: True).records
    assert peer.connections == (link,)


@pytest.mark.parametrize(
    ("missing", "text"),
    [
        ({"UID": None}, "field UID is missing"),
        ({"ConnID": None}, "field ConnID is missing"),
        ({"PeerNameFlavour": "hash"}, "Peer name flavour mismatch (ours: 'mac', theirs: 'hash')"),
        ({"Name": "kube-0"}, 'invalid peer name format: "kube-0"'),
        ({"UID": str(1 << 64)}, 'field UID is not a 64-bit number: "18446744073709551616"'),
        ({"ShortID": "4096"}, 'field ShortID is not a 12-bit number: "4096"'),
        ({"Trusted": "maybe"}, 'field Trusted is neither true nor false: "maybe"'),
        ({"NickName": "x" * 256}, "nickname too long: 256 characters"),
    ],
)
def test_invalid_features_are_rejected(missing: dict[str, str | None], text: str) -> None:
    kind = Map(STRING, STRING)
    features = {**(Decoder(FEATURES).read(kind) or {}), **missing}
    kept = {key: value for key, value in features.items() if value is not None}
    with pytest.raises(MeshError) as caught:
        Introduction.parse(encode((kind, kept)))
    assert str(caught.value) == text


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("ce:31:e0:06:45:1a", 0xCE31E006451A),
        ("::1", 1),
        ("1::", 1 << 40),
        ("2::a:b", 0x020000000A0B),
    ],
)
def test_names(text: str, name: int) -> None:
    assert parse_name(text) == name
    assert parse_name(format_name(name)) == name


@pytest.mark.parametrize("text", ["", "::", "1", "1:2:3", "1::2::3", "1:2:3:4::5", "::123", "g::1"])
def test_invalid_names(text: str) -> None:
    with pytest.raises(MeshError, match="invalid peer name format"):
        parse_name(text)


def test_a_peer_has_a_readable_description() -> None:
    assert describe(0xCE31E006451A, "kube-0") == "ce:31:e0:06:45:1a(kube-0)"


def test_addresses_of_peers() -> None:
    assert Address.parse("10.10.95.206") == ("10.10.95.206", 0)
    assert Address.parse("kube-1:6783") == ("kube-1", 6783)
    for text in ("", ":6783", "a:b:c", "host:port", "host:65536", "host:"):
        with pytest.raises(MeshError, match="should be host"):
            Address.parse(text)
