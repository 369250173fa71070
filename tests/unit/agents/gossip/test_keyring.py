"""Encrypted packets and streams, and keys that change while members talk."""

from __future__ import annotations

import random

import pytest

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.messages import Ack, User, emit_message
from podwire.agents.gossip.core.packets import emit_packet, parse_packet
from podwire.agents.gossip.core.streams import StreamReader, emit_stream
from podwire.emulator.base.errors import UsageError

OLD, NEW = b"o" * 32, b"n" * 16
ACK = Ack(7, b"coordinate")


def ring(*keys: bytes) -> KeyRing:
    return KeyRing(keys, random.Random(1).randbytes)


def hears(sender: KeyRing | None, receiver: KeyRing | None) -> bool:
    """True if a packet of one is understood by the other, and then a stream too."""
    packet = emit_packet([emit_message(ACK)], keys=sender, crc=True, label=b"blue")
    stream = emit_stream(ACK, keys=sender, label=b"blue")
    reader = StreamReader(keys=receiver, label=b"blue")
    try:
        assert parse_packet(packet, keys=receiver, label=b"blue") == [ACK]
    except GossipMessageError:
        with pytest.raises(GossipMessageError):
            reader.receive_data(stream)
        return False
    assert reader.receive_data(stream) == ACK
    return True


def test_keys_change_without_a_break() -> None:
    here, there = ring(OLD), ring(OLD)
    for change in (KeyRing.install, KeyRing.use):
        for one in (here, there):
            change(one, NEW)
            assert hears(here, there)
            assert hears(there, here)
    here.remove(OLD)
    assert here.keys == (NEW,)
    assert hears(here, there)
    assert hears(there, here)


def test_members_with_other_keys_are_ignored() -> None:
    assert hears(ring(OLD), ring(NEW, OLD))
    assert not hears(ring(OLD), ring(NEW))
    assert not hears(None, ring(NEW))
    assert not hears(ring(NEW), None)


def test_a_changed_octet_is_noticed_in_the_label_too() -> None:
    packet = bytearray(emit_packet([emit_message(ACK)], keys=ring(OLD), label=b"blue"))
    for place in (3, 7, 20, len(packet) - 1):
        packet[place] ^= 1
        with pytest.raises(GossipMessageError):
            parse_packet(bytes(packet), keys=ring(OLD), label=packet[2:6])
        packet[place] ^= 1


def test_padded_data_of_old_members_is_read() -> None:
    sealed = ring(OLD).seal(emit_message(User(b"hi")) + b"\x0d" * 13, b"")
    assert parse_packet(b"\x00" + sealed[1:], keys=ring(OLD)) == [User(b"hi")]
    sealed = ring(OLD).seal(emit_message(User(b"hi")) + b"\x0d" * 12, b"")
    with pytest.raises(GossipMessageError, match="padding"):
        parse_packet(b"\x00" + sealed[1:], keys=ring(OLD))


def test_key_ring_errors_are_memberlist_s() -> None:
    keys = ring(OLD)
    with pytest.raises(UsageError, match="key size must be 16, 24 or 32 bytes"):
        keys.install(b"short")
    with pytest.raises(UsageError, match="requested key is not in the keyring"):
        keys.use(NEW)
    with pytest.raises(UsageError, match="removing the primary key is not allowed"):
        keys.remove(OLD)
    keys.remove(NEW)
    assert keys.keys == (OLD,)
