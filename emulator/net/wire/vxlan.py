"""VXLAN (RFC 7348): eight bytes between UDP and the inner frame."""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError

HEADER_LEN: Final = 8
PORT_IANA: Final = 4789
# Linux's default and flannel's, older than the assignment.
PORT_LINUX: Final = 8472
PORTS: Final = (PORT_LINUX, PORT_IANA)
FLAG_VNI: Final = 0x08


class Vxlan(NamedTuple):
    """A VXLAN message: 24-bit network identifier and the inner Ethernet frame."""

    vni: int
    frame: bytes

    @classmethod
    def parse(cls, data: bytes) -> Vxlan:
        """Read a UDP payload; WireError if short or without the I flag (RFC 7348 section 5)."""
        return cls(vni_of(data), data[HEADER_LEN:])

    def emit(self) -> bytes:
        """Return the bytes."""
        return header(self.vni) + self.frame


def vni_of(data: bytes) -> int:
    """Return the VNI of a UDP payload; raises WireError if it is short or lacks the I flag."""
    if len(data) < HEADER_LEN:
        raise WireError(f"truncated VXLAN header: {len(data)} bytes of {HEADER_LEN}")
    if not data[0] & FLAG_VNI:
        raise WireError(f"VXLAN flags {data[0]:#04x} without a valid VNI")
    return int.from_bytes(data[4:7], "big")


def header(vni: int) -> bytes:
    """Return the eight bytes in front of a frame."""
    return b"\x08\x00\x00\x00" + vni.to_bytes(3, "big") + b"\x00"


def has_header(data: bytes) -> bool:
    """Return whether a UDP payload begins like a VXLAN message, whatever its port."""
    return len(data) > HEADER_LEN and data.startswith(header(int.from_bytes(data[4:7], "big")))
