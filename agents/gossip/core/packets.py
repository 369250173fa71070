"""memberlist's datagrams: the layers around messages.

From the outside in: label, encryption, CRC, compression, compound, messages.  Each but the last can
be absent.  None can be inside itself, so a packet is unpacked in as many steps as there are layers.
"""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.gossip.core import lzw
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.messages import MessageType, parse_message
from podwire.agents.gossip.core.msgpack_fields import (
    number,
    octets,
    read_fields,
    unpack,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.gossip.core.messages import Message

    class Cipher(Protocol):
        """What the encryption layer needs of a ``KeyRing``."""

        def seal(self, data: bytes, extra: bytes) -> bytes: ...
        def open(self, data: bytes, extra: bytes) -> bytes: ...


# memberlist's UDPBufferSize: what fits into a frame of Ethernet, with room for tunnels.
MAX_PACKET: Final = 1400
# The count has one octet.
MAX_COMPOUND: Final = 255
# Before each message in a compound: its length.  Before all: type and count.
COMPOUND_HEADER: Final = 2
LENGTH_SIZE: Final = 2
# What a packet may hold when unpacked: as much as a datagram without compression could.
MAX_UNPACKED: Final = 65507
# Around encrypted data: its version, a nonce, and the tag of AES-GCM.  Version 0 pads to the blocks
# of AES as PKCS #7 says, version 1 does not.
PADDED: Final = 0
UNPADDED: Final = 1
NONCE_SIZE: Final = 12
TAG_SIZE: Final = 16
OVERHEAD: Final = 1 + NONCE_SIZE + TAG_SIZE
_CRC_SIZE: Final = 4
# The first octet of each layer.
_HAS_LABEL_TYPE: Final = bytes((MessageType.HAS_LABEL,))
_HAS_CRC_TYPE: Final = bytes((MessageType.HAS_CRC,))
_COMPRESSED_TYPE: Final = bytes((MessageType.COMPRESSED,))
_COMPOUND_TYPE: Final = bytes((MessageType.COMPOUND,))
_COMPRESSED: Final = (number("Algo", 8), octets("Buf"))


def emit_packet(
    messages: Sequence[bytes],
    *,
    crc: bool = False,
    keys: Cipher | None = None,
    label: bytes = b"",
) -> bytes:
    """One datagram of messages that were emitted before.

    Packets are not compressed: that is optional, and in Python it would take longer than all the
    other work of a member.
    """
    data = messages[0] if len(messages) == 1 else _compound(messages)
    if crc:
        data = _HAS_CRC_TYPE + zlib.crc32(data).to_bytes(4, "big") + data
    if keys is not None:
        data = keys.seal(data, label)
    return emit_label(label) + data


def parse_packet(data: bytes, *, keys: Cipher | None = None, label: bytes = b"") -> list[Message]:
    """The messages of a datagram, all of them or a GossipMessageError."""
    data = remove_label(data, label)
    if keys is None and len(data) >= OVERHEAD and data[0] in (PADDED, UNPADDED):
        try:
            return _parse_layers(data)
        except GossipMessageError as error:
            reason = f"{error}; or it is encrypted, and this cluster has no key"
            raise GossipMessageError(reason) from None
    return _parse_layers(data if keys is None else keys.open(data, label))


def _parse_layers(data: bytes) -> list[Message]:
    if data[:1] == _HAS_CRC_TYPE:
        data = _check_crc(data)
    if data[:1] == _COMPRESSED_TYPE:
        data = decompress(unpack(data[1:]), MAX_UNPACKED)
    if data[:1] == _COMPOUND_TYPE:
        return [parse_message(part) for part in _parts(data)]
    return [parse_message(data)]


def emit_label(label: bytes) -> bytes:
    """The prefix of packets and streams of a cluster with a label."""
    return bytes((MessageType.HAS_LABEL, len(label))) + label if label else b""


def split_label(data: bytes) -> tuple[bytes, bytes]:
    """Return the label, which is empty if there is none, and what follows it."""
    there = b""
    if data[:1] == _HAS_LABEL_TYPE:
        size = data[1] if len(data) > 1 else 0
        there, data = data[2 : 2 + size], data[2 + size :]
        if not size or len(there) != size:
            raise GossipMessageError("the label is truncated or empty")
    return there, data


def remove_label(data: bytes, label: bytes) -> bytes:
    """What follows the label, which must be the cluster's."""
    there, data = split_label(data)
    if there != label:
        raise GossipMessageError(f"label {there!r} does not match this cluster's label {label!r}")
    return data


def decompress(fields: object, limit: int) -> bytes:
    """What a Compressed message's map holds."""
    algorithm, packed = read_fields(fields, _COMPRESSED, "Compressed")
    if algorithm != 0:
        raise GossipMessageError(f"Compressed: algorithm {algorithm} is unknown")
    return lzw.decompress(packed, limit)


def _compound(messages: Sequence[bytes]) -> bytes:
    head = bytes((MessageType.COMPOUND, len(messages)))
    return head + b"".join(len(m).to_bytes(2, "big") for m in messages) + b"".join(messages)


def _parts(data: bytes) -> list[bytes]:
    if len(data) < COMPOUND_HEADER:
        raise GossipMessageError("Compound: missing message count")
    at = COMPOUND_HEADER + data[1] * LENGTH_SIZE
    lengths = data[COMPOUND_HEADER:at]
    parts = []
    for place in range(0, len(lengths) - 1, LENGTH_SIZE):
        size = int.from_bytes(lengths[place : place + LENGTH_SIZE], "big")
        parts.append(data[at : at + size])
        at += size
    if at != len(data):
        raise GossipMessageError(f"Compound: got {len(data)} bytes, but the lengths add up to {at}")
    return parts


def _check_crc(data: bytes) -> bytes:
    checksum, rest = data[1 : 1 + _CRC_SIZE], data[1 + _CRC_SIZE :]
    if int.from_bytes(checksum, "big") != zlib.crc32(rest) or len(checksum) != _CRC_SIZE:
        raise GossipMessageError("invalid checksum")
    return rest
