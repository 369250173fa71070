"""Neighbor solicitations and advertisements over Ethernet (RFC 4861 sections 4.3 and 4.4)."""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import V6, is_multicast, pack_ip, unpack_ip
from podwire.emulator.net.wire import icmpv6, ipv6
from podwire.emulator.net.wire.icmpv4 import Icmp

SOLICITATION: Final = icmpv6.NEIGHBOR_SOLICITATION
ADVERTISEMENT: Final = icmpv6.NEIGHBOR_ADVERTISEMENT
# The flags of an advertisement.
ROUTER: Final = 0x80
SOLICITED: Final = 0x40
OVERRIDE: Final = 0x20
# Any lower value shows that a router forwarded the message.
HOP_LIMIT: Final = 255
_MAC_OPTION: Final = {SOLICITATION: 1, ADVERTISEMENT: 2}
_NONCE_OPTION: Final = 14


class Ndp(NamedTuple):
    """A message; ``mac`` is the sender's in a solicitation, and the target's in an advertisement.

    A host recognizes its own duplicate address detection by the six bytes of ``nonce`` (RFC 7527).
    """

    type: int
    target: int
    mac: bytes | None = None
    flags: int = 0
    nonce: bytes | None = None

    @classmethod
    def parse(cls, packet: bytes) -> Ndp:
        """Read the message in an IPv6 packet; WireError unless it is valid (RFC 4861 7.1)."""
        at, _, hop_limit, proto, src, dst = ipv6.fields(packet)
        kind, code, rest, body = icmpv6.parse(packet[at:], src, dst)
        if proto != ipv6.ICMP or kind not in _MAC_OPTION or code or len(body) < 16:
            raise WireError("not a neighbor solicitation or advertisement")
        if hop_limit != HOP_LIMIT:
            raise WireError(f"neighbor discovery with hop limit {hop_limit}")
        options = _options(body[16:])
        mac = options.get(_MAC_OPTION[kind])
        target, flags = unpack_ip(body[:16]), rest >> 24 if kind == ADVERTISEMENT else 0
        if is_multicast(target) or (mac is not None and len(mac) != 6):
            raise WireError("neighbor discovery with an invalid target or link-layer address")
        if kind == SOLICITATION and src == V6 and (mac or dst != ipv6.solicited_node(dst)):
            raise WireError("invalid duplicate address detection")
        if flags & SOLICITED and is_multicast(dst):
            raise WireError("solicited neighbor advertisement to a multicast address")
        return cls(kind, target, mac, flags, options.get(_NONCE_OPTION))

    def emit(self, src: int, dst: int) -> bytes:
        """Return the complete IPv6 packet."""
        body = pack_ip(self.target)
        for kind, value in ((_MAC_OPTION[self.type], self.mac), (_NONCE_OPTION, self.nonce)):
            if value is not None:
                body += bytes((kind, 1)) + value
        message = icmpv6.emit(Icmp(self.type, 0, self.flags << 24, body), src, dst)
        return ipv6.build(src, dst, ipv6.ICMP, message, ttl=HOP_LIMIT)


def _options(data: bytes) -> dict[int, bytes]:
    """Return the first option of each type."""
    found: dict[int, bytes] = {}
    at = 0
    while at < len(data):
        length = data[at + 1] * 8 if at + 1 < len(data) else 0
        if not length or at + length > len(data):
            raise WireError("invalid length of a neighbor discovery option")
        found.setdefault(data[at], data[at + 2 : at + length])
        at += length
    return found
