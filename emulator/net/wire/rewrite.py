"""Rewrites addresses and ports in an IP packet, and updates its checksums (RFC 1624).

Only the words that change enter the arithmetic, so a wrong checksum stays wrong, and UDP's "no
checksum" value of zero (RFC 768) stays zero.  Super-segments are handled in the same way.
"""

from __future__ import annotations

from podwire.emulator.net.addr import IP_MAX, V6
from podwire.emulator.net.wire import icmpv4, icmpv6, ipv6
from podwire.emulator.net.wire.checksum import adjust, checksum
from podwire.emulator.net.wire.ip import fields, icmp_sum
from podwire.emulator.net.wire.ipv4 import ICMP, OFFSET_MASK, TCP, UDP


def _words(value: int) -> int:
    return (value >> 16) + (value & 0xFFFF)


def rewrite_bytes(data: bytes, *, source: bool, ip: int, port: int) -> bytes:
    """Return ``data``, a packet of the family of ``ip``, with one end replaced.

    ``source`` chooses the end.  ``port`` is the TCP or UDP port of that end, or for ICMP queries
    the identifier; other protocols and later fragments ignore it.  The packet may be truncated
    (as inside an ICMP error): missing fields are skipped.
    """
    if ip > IP_MAX:
        header_len, frag, _, proto, src, dst = ipv6.fields(data)
        head = bytearray(data[: header_len + 20])
        at = 8 if source else 24
        old_sum, new_sum = (src if source else dst) % 0xFFFF, ip % 0xFFFF
        head[at : at + 16] = (ip ^ V6).to_bytes(16, "big")
        is_later_fragment = bool(frag & OFFSET_MASK)
    else:
        header_len = (data[0] & 15) * 4
        proto = data[9]
        head = bytearray(data[: header_len + 20])
        at = 12 if source else 16
        old_sum = _words(int.from_bytes(head[at : at + 4], "big"))
        new_sum = _words(ip)
        head[at : at + 4] = ip.to_bytes(4, "big")
        if old_sum != new_sum:
            ip_sum = adjust(int.from_bytes(head[10:12], "big"), old_sum, new_sum)
            head[10:12] = ip_sum.to_bytes(2, "big")
        is_later_fragment = bool(data[6] & 0x1F or data[7])
    if is_later_fragment:
        return bytes(head) + data[header_len + 20 :]

    available = len(head) - header_len
    if proto in (TCP, UDP):
        if available >= 4:
            at = header_len if source else header_len + 2
            old_sum += int.from_bytes(head[at : at + 2], "big")
            new_sum += port
            head[at : at + 2] = port.to_bytes(2, "big")
        at = header_len + (16 if proto == TCP else 6)
    elif proto == (ipv6.ICMP if ip > IP_MAX else ICMP):
        errors = icmpv6.ERROR_TYPES
        if proto == ICMP:
            # Only the checksum of ICMPv6 covers the addresses.
            errors, old_sum, new_sum = icmpv4.ERROR_TYPES, 0, 0
        if available >= 8 and head[header_len] not in errors:
            at = header_len + 4
            old_sum += int.from_bytes(head[at : at + 2], "big")
            new_sum += port
            head[at : at + 2] = port.to_bytes(2, "big")
        at = header_len + 2
    else:
        return bytes(head) + data[header_len + 20 :]
    if len(head) >= at + 2 and old_sum != new_sum:
        old = int.from_bytes(head[at : at + 2], "big")
        if old or proto != UDP:
            new = adjust(old, old_sum, new_sum)
            if proto == UDP and new == 0:
                new = 0xFFFF
            head[at : at + 2] = new.to_bytes(2, "big")
    return bytes(head) + data[header_len + 20 :]


def rewrite_icmp_error_payload(data: bytes, *, source: bool, ip: int, port: int) -> bytes:
    """Return an ICMP error with one end of the packet it quotes replaced (RFC 5508 section 4)."""
    start, _, _, _, src, dst = fields(data)
    inner = rewrite_bytes(data[start + 8 :], source=source, ip=ip, port=port)
    message = data[start : start + 2] + b"\x00\x00" + data[start + 4 : start + 8] + inner
    total = checksum(message, icmp_sum(src, dst, len(message)))
    return data[:start] + message[:2] + total.to_bytes(2, "big") + message[4:]
