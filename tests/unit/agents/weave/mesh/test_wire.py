"""The octets of a connection: its introduction, its frames and their encryption."""

from __future__ import annotations

import hashlib

import pytest
from nacl.public import Box, PrivateKey
from nacl.secret import SecretBox

from podwire.agents.weave.core.channel import MeshError, Peer
from podwire.agents.weave.core.gob import STRING, Map, encode
from podwire.agents.weave.core.mesh import wire as wire_module
from podwire.agents.weave.core.mesh.ciphers import Cipher, public_key_of, session_key
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.names import find_name, parse_name
from podwire.agents.weave.core.mesh.wire import MAX_FIRST_FRAME, Wire

OPENER_KEY, ACCEPTOR_KEY = bytes(range(32)), bytes(range(32, 64))
REQUIRED = {"PeerNameFlavour": "mac", "Name": "::2", "NickName": "n2", "UID": "3", "ConnID": "4"}


def ends(password: bytes | None, features: bytes = b"opener") -> tuple[Wire, Wire]:
    opener = Wire(features, is_outbound=True, password=password, private_key=OPENER_KEY)
    return opener, Wire(b"acceptor", is_outbound=False, password=password, private_key=ACCEPTOR_KEY)


def receive_slowly(wire: Wire, data: bytes) -> list[bytes]:
    return [frame for octet in data for frame in wire.receive_data(bytes([octet]))]


def test_without_a_password_only_the_opener_sends_its_features_unasked() -> None:
    opener, acceptor = ends(None)
    first, reply = opener.take_output(), acceptor.take_output()
    assert (first, reply) == (b"weave\1\2\0\0\0\0\6opener", b"weave\1\2\0")
    assert (acceptor.receive_data(first[:6]), acceptor.has_header) == ([], False)
    assert (acceptor.receive_data(first[6:7]), acceptor.has_header) == ([], True)
    assert receive_slowly(acceptor, first[7:] + opener.emit(b"")) == [b"opener", b""]
    assert opener.receive_data(reply + acceptor.take_output()) == [b"acceptor"]
    assert opener.take_output() == b""


def test_with_a_password_frames_are_secret_boxes_with_a_counter_in_the_nonce() -> None:
    opener, acceptor = ends(b"secret")
    first, reply = opener.take_output(), acceptor.take_output()
    assert first == b"weave\1\2\1" + bytes(PrivateKey(OPENER_KEY).public_key)
    assert receive_slowly(acceptor, first) == receive_slowly(opener, reply) == []

    shared = Box(PrivateKey(OPENER_KEY), PrivateKey(ACCEPTOR_KEY).public_key).shared_key()
    box = SecretBox(hashlib.sha256(shared + b"secret").digest())
    frames = [opener.take_output(), opener.emit(b"second")]
    nonces = [b"\xc0" + bytes(22) + bytes([counter]) for counter in (0, 1)]
    opened = [box.decrypt(frame[4:], nonce) for frame, nonce in zip(frames, nonces, strict=True)]
    assert opened == acceptor.receive_data(b"".join(frames)) == [b"opener", b"second"]
    assert session_key(OPENER_KEY, public_key_of(ACCEPTOR_KEY), b"secret") == bytes(box)


@pytest.mark.parametrize(
    ("by_opener", "is_tcp", "first"), [(True, False, 0x80), (False, True, 0x40), (False, False, 0)]
)
def test_each_direction_and_protocol_has_separate_nonces(by_opener, is_tcp, first) -> None:
    sealed = Cipher(bytes(32), by_opener=by_opener, is_tcp=is_tcp).seal(b"data", 7)
    assert SecretBox(bytes(32)).decrypt(sealed, bytes([first, *bytes(22), 7])) == b"data"


def test_another_protocol_is_rejected_with_its_first_wrong_octet() -> None:
    _, acceptor = ends(None)
    assert acceptor.receive_data(b"we") == []
    with pytest.raises(MeshError, match="remote protocol header not recognised: b'web'"):
        acceptor.receive_data(b"b")


def test_a_peer_that_also_speaks_later_versions_is_accepted() -> None:
    _, acceptor = ends(None)
    acceptor.receive_data(b"weave\2\3")
    assert acceptor.has_header


def test_frames_may_be_exactly_as_long_as_their_limits(monkeypatch) -> None:
    limit = MAX_FIRST_FRAME + 1
    monkeypatch.setattr(wire_module, "MAX_FRAME", limit)
    opener, acceptor = ends(None, features=bytes(MAX_FIRST_FRAME))
    frames = acceptor.receive_data(opener.take_output() + opener.emit(bytes(limit)))
    assert [len(frame) for frame in frames] == [MAX_FIRST_FRAME, limit]
    with pytest.raises(MeshError, match="outgoing message exceeds maximum size"):
        opener.emit(bytes(limit + 1))


def parse_features(**features: str) -> Introduction:
    return Introduction.parse(encode((Map(STRING, STRING), REQUIRED | features)))


def test_optional_features_have_defaults_and_the_largest_values_round_trip() -> None:
    least = Introduction(Peer(2, "n2", 3), 4)
    most = Introduction(Peer(2, "n" * 255, 2**64 - 1, short_id=4095), 2**64 - 1, True, ("a", "b"))
    assert parse_features() == least
    assert [Introduction.parse(sent.emit()) for sent in (least, most)] == [least, most]


@pytest.mark.parametrize(
    "features",
    [
        {"UID": str(2**64)},
        {"ConnID": str(2**64)},
        {"UID": "0" * 21},
        {"UID": "٣"},
        {"UID": "-1"},
        {"ShortID": "4096"},
        {"NickName": "n" * 256},
    ],
)
def test_a_feature_beyond_its_range_is_rejected(features) -> None:
    with pytest.raises(MeshError, match=r"-bit number|nickname too long"):
        parse_features(**features)


@pytest.mark.parametrize("field", ["PeerNameFlavour", "Trusted", "UID", "Name"])
def test_an_error_quotes_at_most_80_characters_of_a_feature(field) -> None:
    with pytest.raises(MeshError, match=r"[\"']z{80}[\"']"):
        parse_features(**{field: "z" * 100})


def test_a_short_name_has_one_to_four_groups() -> None:
    assert [parse_name(text) for text in ("1::", "::1", "1:2::3:4")] == [1 << 40, 1, 0x010200000304]
    for text in ("::", "1:2:3::4:5", "1::2::3", "x::1"):
        with pytest.raises(MeshError, match="invalid peer name format"):
            parse_name(text)
    assert [find_name(text, {7: "::2"}) for text in ("::2", "::3", "n3")] == [7, 3, None]
