"""Ethernet II frames (IEEE 802.3 clause 3.2.6; EtherTypes of RFC 9542)."""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError

HEADER_LEN: Final = 14
ETHERTYPE_IPV4: Final = 0x0800
ETHERTYPE_ARP: Final = 0x0806
ETHERTYPE_IPV6: Final = 0x86DD
IP_ETHERTYPES: Final = (ETHERTYPE_IPV4, ETHERTYPE_IPV6)


class Frame(NamedTuple):
    """A frame without its check sequence; addresses are six bytes."""

    dst: bytes
    src: bytes
    ethertype: int
    payload: bytes

    @classmethod
    def parse(cls, data: bytes) -> Frame:
        """Read a frame; WireError if it is shorter than its header."""
        if len(data) < HEADER_LEN:
            raise WireError(f"truncated Ethernet header: {len(data)} bytes of {HEADER_LEN}")
        return cls(destination(data), source(data), ethertype(data), data[HEADER_LEN:])

    def emit(self) -> bytes:
        """Return the bytes."""
        return b"".join((self.dst, self.src, self.ethertype.to_bytes(2, "big"), self.payload))


def destination(frame: bytes) -> bytes:
    """Return the destination MAC address."""
    return frame[:6]


def source(frame: bytes) -> bytes:
    """Return the source MAC address."""
    return frame[6:12]


def ethertype(frame: bytes) -> int:
    """Return the EtherType; 0 if the header is truncated."""
    return frame[12] << 8 | frame[13] if len(frame) >= HEADER_LEN else 0


def is_group(mac: bytes) -> bool:
    """Return True for a multicast or broadcast MAC address."""
    return bool(mac[0] & 1)
