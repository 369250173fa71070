"""An Ethernet frame on the raw IP tunnel port, which otherwise carries bare IP packets.

The datagram is ``MARK``, the address of the sending machine, the frame, and a CRC-32 of all that as
the frame check sequence.  No IP packet begins with ``MARK``.
"""

from __future__ import annotations

import struct
import zlib
from typing import Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire import ethernet, ipv4
from podwire.emulator.net.wire.arp import Arp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, ETHERTYPE_IPV4, Frame

MARK: Final = b"\x07PWF"
_HEADER: Final = struct.Struct("!4sI")
_CRC_LEN: Final = 4
# The bytes of a datagram that do not count against an MTU.
OVERHEAD: Final = _HEADER.size + ethernet.HEADER_LEN + _CRC_LEN


def emit(sender: int, frame: bytes) -> bytes:
    """Return the datagram for a frame of the machine ``sender``."""
    data = _HEADER.pack(MARK, sender) + frame
    return data + zlib.crc32(data).to_bytes(_CRC_LEN, "big")


def parse(data: bytes) -> tuple[int, Frame]:
    """Return the sending machine and the frame; raise WireError if it is truncated or corrupt."""
    body = data[:-_CRC_LEN]
    if len(data) < OVERHEAD or zlib.crc32(body).to_bytes(_CRC_LEN, "big") != data[-_CRC_LEN:]:
        raise WireError(f"bad frame check sequence in a datagram of {len(data)} bytes")
    return _HEADER.unpack_from(data)[1], Frame.parse(body[_HEADER.size :])


def endpoints(data: bytes) -> tuple[int, int]:
    """Return the IPv4 source and destination of a datagram on this port; 0 if it has none."""
    if data.startswith(MARK):
        try:
            _, frame = parse(data)
            if frame.ethertype == ETHERTYPE_ARP:
                message = Arp.parse(frame.payload)
                return message.sender_ip, message.target_ip
        except WireError:
            return 0, 0
        data = frame.payload if frame.ethertype == ETHERTYPE_IPV4 else b""
    return (ipv4.source(data), ipv4.destination(data)) if len(data) >= ipv4.HEADER_LEN else (0, 0)
