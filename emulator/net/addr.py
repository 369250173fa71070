"""IP addresses and prefixes as integers, and MAC addresses as six bytes.

The packet path compares and masks addresses constantly, so an address is an ``int`` and a prefix a
pair of ints.  An IPv4 address is its 32 bits.  An IPv6 address is its 128 bits with the tag ``V6``
above them: ``::1`` differs from ``0.0.0.1``, one dictionary can hold both families, and
``ip > IP_MAX`` identifies the family.  Tagged addresses exceed 64 bits, so JSON and msgpack must
carry them as text.
"""

from __future__ import annotations

import ipaddress
from functools import lru_cache
from typing import Final, NamedTuple, NewType

from podwire.emulator.base.errors import UsageError

Addr = NewType("Addr", int)
"""An IP address of either family.  At run time it is a plain ``int``."""

IP_MAX: Final = 0xFFFFFFFF
MAX_PORT: Final = 65535
# IPv6 addresses whose text is kept, because ``ipaddress`` is slow.
MAX_FORMATTED: Final = 512
# The tag is a multiple of 0xFFFF, so it does not change an Internet checksum.
V6: Final = 0xFFFF << 128
LOOPBACK6: Final = V6 | 1
_V4_MAPPED: Final = V6 | 0xFFFF << 32  # ::ffff:0:0/96
BROADCAST_MAC = b"\xff" * 6
ZERO_MAC = b"\x00" * 6
# Digits of a prefix length, with room for leading zeros; int() raises on thousands of them.
_MAX_DIGITS: Final = 16
_OCTETS: Final = {str(number): number for number in range(256)}


def parse_ip(text: str) -> Addr:
    """Parse an IPv4 address; raises UsageError for anything else.

    Leading zeros are rejected as in ``inet_pton(3)``: some programs read them as octal.
    """
    parts = text.split(".")
    try:
        a, b, c, d = parts
        return Addr(_OCTETS[a] << 24 | _OCTETS[b] << 16 | _OCTETS[c] << 8 | _OCTETS[d])
    except ValueError, KeyError:
        odd = next((part for part in parts if part not in _OCTETS), "")
    has_zero = len(parts) == 4 and len(odd) <= 3 and odd and (odd.lstrip("0") or "0") in _OCTETS
    why = f"leading zero in {odd!r}" if has_zero else "expected a.b.c.d"
    raise UsageError(f"{text!r} is not an IPv4 address ({why})")


def parse_address(text: str) -> Addr:
    """Parse an address of either family, without a zone; raises UsageError."""
    if ":" not in text:
        return parse_ip(text)
    try:
        if "%" not in text:
            return Addr(V6 | int(ipaddress.IPv6Address(text)))
    except ValueError:
        pass
    raise UsageError(f"{text!r} is not an IPv6 address (expected a form such as fd00::1)")


def address_or_none(text: str) -> Addr | None:
    """Parse an address of either family; return None for other text, such as a hostname."""
    try:
        return parse_address(text)
    except UsageError:
        return None


def format_ip(value: int) -> str:
    """Format an address: IPv4 as a dotted quad, IPv6 in the canonical form of RFC 5952."""
    if value <= IP_MAX:
        return f"{value >> 24 & 255}.{value >> 16 & 255}.{value >> 8 & 255}.{value & 255}"
    if value ^ _V4_MAPPED <= IP_MAX:
        return f"::ffff:{format_ip(value & IP_MAX)}"
    return _format_ipv6(value)


@lru_cache(MAX_FORMATTED)
def _format_ipv6(value: int) -> str:
    return str(ipaddress.IPv6Address(value ^ V6))


def ip_version(ip: int) -> int:
    """Return 4 or 6."""
    return 6 if ip > IP_MAX else 4


def unmapped(ip: Addr) -> Addr:
    """Convert ``::ffff:a.b.c.d`` to ``a.b.c.d``, as Go does; return other addresses unchanged."""
    return Addr(ip & IP_MAX) if ip ^ _V4_MAPPED <= IP_MAX else ip


def mapped(ip: int) -> int:
    """Return an address as an IPv6 socket names it: ``a.b.c.d`` becomes ``::ffff:a.b.c.d``."""
    return ip if ip > IP_MAX else _V4_MAPPED | ip


def unmapped_host(host: str) -> str:
    """Like ``unmapped``, for the text that a socket gives; other text is returned unchanged."""
    return host[7:] if host.startswith("::ffff:") and "." in host else host


def any_address(ip: int) -> int:
    """Return the wildcard of the family of ``ip``: 0.0.0.0 or ``::``."""
    return V6 if ip > IP_MAX else 0


def is_link_local(ip: int) -> bool:
    """Return True for fe80::/10."""
    return ip >> 118 == V6 >> 118 | 0x3FA


def needs_scope(ip: int) -> bool:
    """Return True for IPv6 addresses that are valid on one link: fe80::/10, ff01:: and ff02::."""
    first = (ip ^ V6) >> 112
    return first >> 6 == 0x3FA or (first >> 8 == 0xFF and first & 0xF in (1, 2))


def is_loopback(ip: int) -> bool:
    """Return True for 127.0.0.0/8 and ::1."""
    return ip >> 24 == 127 or ip == LOOPBACK6


def is_multicast(ip: int) -> bool:
    """Return True for 224.0.0.0/4 and ff00::/8."""
    return ip >> 28 == 0xE or ip >> 120 == V6 >> 120 | 0xFF


def pack_ip(ip: int) -> bytes:
    """Return the 4 or 16 bytes of an address in network order."""
    return (ip ^ V6).to_bytes(16, "big") if ip > IP_MAX else ip.to_bytes(4, "big")


def unpack_ip(packed: bytes) -> Addr:
    """Return the address of 4 or 16 bytes in network order."""
    value = int.from_bytes(packed, "big")
    return Addr(V6 | value if len(packed) == 16 else value)


def bracketed(host: str) -> str:
    """Return a host as in a URL, where an IPv6 address is in brackets."""
    return f"[{host}]" if ":" in host else host


def unbracketed(host: str) -> str:
    """Remove the brackets around an IPv6 address; other hosts are returned unchanged."""
    return host[1:-1] if host[:1] == "[" and host[-1:] == "]" and ":" in host else host


def without_port(authority: str) -> str:
    """Return the host of ``host[:port]``, such as a Host header; it keeps its brackets."""
    host, bracket, _ = authority.partition("]" if authority[:1] == "[" else ":")
    return host + bracket.strip(":")


def join_host_port(host: str, port: int | str) -> str:
    """Return ``host:port``, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split_host_port(text: str) -> tuple[str, str]:
    """Split ``host:port`` or ``[host]:port`` without validating either part.

    Raises ValueError with the message of Go's ``net.SplitHostPort``.
    """
    host, colon, port = text.rpartition(":")
    if not colon or text.endswith("]"):
        raise ValueError(f"address {text}: missing port in address")
    if host.startswith("[") and host.endswith("]"):
        return host[1:-1], port
    if ":" in host:
        raise ValueError(f"address {text}: too many colons in address")
    return host, port


def parse_mac(text: str) -> bytes:
    """Return the six bytes of ``aa:bb:cc:dd:ee:ff``; raises UsageError for anything else."""
    parts = text.split(":")
    try:
        if (
            len(parts) == 6
            and text[2::3] == ":::::"
            and len(mac := bytes.fromhex("".join(parts))) == 6
        ):
            return mac
        if len(parts) == 6 and all(len(part) in (1, 2) for part in parts):
            return bytes(int(part, 16) for part in parts)
    except ValueError:
        pass
    raise UsageError(f"{text!r} is not a MAC address (expected aa:bb:cc:dd:ee:ff)")


def format_mac(mac: bytes) -> str:
    """Return ``aa:bb:cc:dd:ee:ff`` of six bytes."""
    return mac.hex(":")


def local_mac(octets: bytes) -> bytes:
    """Return a locally administered unicast MAC address made of the first six bytes."""
    return bytes([octets[0] & 0xFE | 0x02]) + octets[1:6]


def mask_of(length: int) -> int:
    """Return the IPv4 netmask of a prefix length 0 .. 32."""
    return (IP_MAX << (32 - length)) & IP_MAX


class Prefix(NamedTuple):
    """A prefix of either family; the host bits of ``network`` are zero."""

    network: int
    length: int

    @classmethod
    def parse(cls, text: str, *, strict: bool = True) -> Prefix:
        """Parse an IPv4 prefix, ``a.b.c.d/len`` (``a.b.c.d`` alone means /32).

        With ``strict`` host bits are an error; otherwise they are cleared.  Raises UsageError.
        """
        return cls._parse(text, 32, strict)

    @classmethod
    def parse_any(cls, text: str, *, strict: bool = True) -> Prefix:
        """Parse a prefix of either family, in the same way as ``parse``."""
        return cls._parse(text, 128 if ":" in text else 32, strict)

    @classmethod
    def _parse(cls, text: str, width: int, strict: bool) -> Prefix:
        ip_text, slash, digits = text.partition("/")
        length = width
        if slash:
            is_number = digits.isascii() and digits.isdigit() and len(digits) <= _MAX_DIGITS
            if not is_number or (length := int(digits)) > width:
                family = "IPv4" if width == 32 else "IPv6"
                raise UsageError(
                    f"{text!r} is not an {family} prefix (length must be 0 to {width})"
                )
        ip = parse_ip(ip_text) if width == 32 else parse_address(ip_text)
        prefix = cls.of(ip, length)
        if strict and prefix.network != ip:
            raise UsageError(f"{text!r} has host bits set; did you mean {prefix}?")
        return prefix

    @classmethod
    def of(cls, ip: int, length: int) -> Prefix:
        """Return the prefix of ``length`` bits that contains ``ip``."""
        host_bits = (128 if ip > IP_MAX else 32) - length
        return cls(ip >> host_bits << host_bits, length)

    @classmethod
    def single(cls, ip: int) -> Prefix:
        """Return the prefix that contains only ``ip``: a /32 or a /128."""
        return cls(ip, 128 if ip > IP_MAX else 32)

    def __str__(self) -> str:
        return f"{format_ip(self.network)}/{self.length}"

    def __contains__(self, ip: object) -> bool:
        network, length = self
        host_bits = (128 if network > IP_MAX else 32) - length
        return isinstance(ip, int) and (ip ^ network) >> host_bits == 0

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return ip_version(self.network)

    @property
    def width(self) -> int:
        """The number of bits in an address, 32 or 128."""
        return 128 if self.network > IP_MAX else 32

    @property
    def size(self) -> int:
        """The number of addresses."""
        return 1 << (self.width - self.length)

    @property
    def broadcast(self) -> Addr:
        """The last address."""
        return Addr(self.network | (self.size - 1))

    def covers(self, other: Prefix) -> bool:
        """Return True if ``other`` is this prefix or a subnet of it."""
        return other.length >= self.length and other.network in self

    def overlaps(self, other: Prefix) -> bool:
        """Return True if the two prefixes share an address."""
        return other.network in self or self.network in other

    def host(self, index: int) -> Addr:
        """Return the address at offset ``index``; raises UsageError if it is outside the prefix."""
        if not 0 <= index < self.size:
            raise UsageError(f"{self} has no address at index {index}")
        return Addr(self.network + index)


def prefix_or_none(text: str, *, strict: bool = True) -> Prefix | None:
    """Parse a prefix of either family, like ``Prefix.parse_any``; return None for other text."""
    try:
        return Prefix.parse_any(text, strict=strict)
    except UsageError:
        return None


def is_port(text: str) -> bool:
    """Return True for a decimal number from 1 to 65535."""
    return text.isascii() and text.isdigit() and len(text) < 6 and 0 < int(text) <= MAX_PORT
