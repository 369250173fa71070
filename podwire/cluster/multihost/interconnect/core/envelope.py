"""The header that accompanies a datagram between interconnects."""

from __future__ import annotations

import functools
import struct
from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_ip, parse_ip

# From a node to another node's underlay port.
UNDERLAY: Final = 0
# From a program on a host to a node's host port, and back.
REQUEST: Final = 1
REPLY: Final = 2

_FIXED: Final = struct.Struct("!BIHIHH")
# The addresses whose conversions are cached, since each datagram needs four.
MAX_CACHED: Final = 4096
_number = functools.lru_cache(MAX_CACHED)(parse_ip)
_text = functools.lru_cache(MAX_CACHED)(format_ip)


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
        packed = _number(source), source_port, _number(destination), port
        return _FIXED.pack(kind, *packed, segment_size) + machine.encode()

    @classmethod
    def parse(cls, header: bytes) -> Envelope:
        """Raise WireError if the header is malformed."""
        if len(header) < _FIXED.size or header[0] > REPLY:
            raise WireError("malformed header of a datagram")
        kind, source, source_port, destination, port, segment_size = _FIXED.unpack_from(header)
        return cls(
            kind,
            (_text(source), source_port),
            (_text(destination), port),
            segment_size,
            header[_FIXED.size :].decode(errors="replace"),
        )
