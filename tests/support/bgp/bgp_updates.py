"""UPDATEs written by hand."""

from __future__ import annotations

from podwire.agents.bird.core.messages.attribute_encoder import attribute
from podwire.agents.bird.core.net import Net

NET = Net.parse("192.168.9.0/24")


NLRI = NET.key


ORIGIN = attribute(0x40, 1, b"\x00")


AS_PATH = attribute(0x40, 2, bytes.fromhex("0201 0000fde9"))


NEXT_HOP = attribute(0x40, 3, bytes((10, 0, 0, 9)))


GOOD = ORIGIN + AS_PATH + NEXT_HOP


def update(attributes: bytes, nlri: bytes = NLRI, withdrawn: bytes = b"") -> bytes:
    return (
        len(withdrawn).to_bytes(2, "big")
        + withdrawn
        + len(attributes).to_bytes(2, "big")
        + attributes
        + nlri
    )
