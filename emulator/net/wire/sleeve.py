"""Datagrams of Weave's sleeve: the sender's name, then frames in transit between two peers::

    sender[6] { source[6] destination[6] length[2] frame }*

With a password an 8-byte number follows the sender's name, and the rest is encrypted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.wire.ethernet import HEADER_LEN

if TYPE_CHECKING:
    from collections.abc import Iterator

PORT: Final = 6783
NAME_SIZE: Final = 6
# Names and length before each frame.
FRAME_HEADER: Final = 14


class MeshFrame(NamedTuple):
    """An Ethernet frame, the peer it entered the mesh at, and the one it is for."""

    source: bytes
    destination: bytes
    frame: bytes

    def emit(self) -> bytes:
        """Write it with its header."""
        length = len(self.frame).to_bytes(2, "big")
        return b"".join((self.source, self.destination, length, self.frame))


def parse_frames(data: bytes) -> Iterator[MeshFrame]:
    """Read what follows the sender's name; frames that are cut off are ignored."""
    position, end = 0, len(data)
    while position + FRAME_HEADER <= end:
        start = position + FRAME_HEADER
        position = start + (data[start - 2] << 8 | data[start - 1])
        if position > end or position < start + HEADER_LEN:
            return
        yield MeshFrame(
            data[start - 14 : start - 8], data[start - 8 : start - 2], data[start:position]
        )
