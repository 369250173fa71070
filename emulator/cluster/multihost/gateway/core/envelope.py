"""The header that accompanies a datagram between gateways."""

from __future__ import annotations

import socket
import struct
from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError

# From a node to another node's underlay port.
UNDERLAY: Final = 0
# From a program on a host to a node's host port, and back.
REQUEST: Final = 1
REPLY: Final = 2

_FIXED: Final = struct.Struct("!B4sH4sHH")


class Envelope(NamedTuple):
    """``segment_size`` is 0 unless the payload is a batch of datagrams.

    ``client_machine`` is where the client of a request or reply runs: its address is not unique.
    """

    kind: int
    source: tuple[str, int]
    destination: tuple[str, int]
    segment_size: int = 0
    client_machine: str = ""

    def emit(self) -> bytes:
        kind, (source, source_port), (destination, port), segment_size, machine = self
        packed = socket.inet_aton(source), source_port, socket.inet_aton(destination), port
        return _FIXED.pack(kind, *packed, segment_size) + machine.encode()

    @classmethod
    def parse(cls, header: bytes) -> Envelope:
        """Raise WireError if the header is malformed."""
        if len(header) < _FIXED.size or header[0] > REPLY:
            raise WireError("malformed header of a datagram")
        kind, source, source_port, destination, port, segment_size = _FIXED.unpack_from(header)
        return cls(
            kind,
            (socket.inet_ntoa(source), source_port),
            (socket.inet_ntoa(destination), port),
            segment_size,
            header[_FIXED.size :].decode(errors="replace"),
        )
