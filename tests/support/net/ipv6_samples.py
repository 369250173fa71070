"""IPv6 packets that a namespace rarely sends, as Ethernet frames."""

from __future__ import annotations

from podwire.emulator.net.addr import V6, parse_address
from podwire.emulator.net.wire import ip, ipv6, ndp, tcp, udp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV6, Frame
from podwire.emulator.net.wire.icmpv4 import Icmp

A, B = parse_address("fd00:1::2"), parse_address("fd00:2::2")
MAC = bytes.fromhex("020000000102")


def rare_frames() -> list[bytes]:
    """Every ICMPv6 error, neighbor discovery, fragments, extension headers and wrong checksums."""
    datagram = udp.build(A, B, 40000, 9999, b"closed")
    segment = tcp.Tcp(40000, 81, 1, 0, tcp.SYN, 100, b"").emit(A, B)
    echo = ip.build_icmp(A, B, Icmp(128, 0, 7 << 16 | 1, bytes(1400)))
    quoted = [ip.build(A, B, 17, datagram), ip.build(A, B, 6, segment, tos=0x12), echo[:200]]
    errors = [(1, code, 0) for code in range(8)] + [(2, 0, 1300), (3, 0, 0), (3, 1, 0), (3, 2, 0)]
    errors += [(4, code, 6) for code in range(4)] + [(100, 0, 0)]
    group = ipv6.solicited_node(B)
    packets = [
        *quoted[:2],
        *(ip.build_icmp(B, A, Icmp(*each, quoted[0])) for each in errors),
        *(ip.build_icmp(B, A, Icmp(1, 4, 0, each)) for each in quoted[1:]),
        ndp.Ndp(ndp.SOLICITATION, B, MAC).emit(A, group),
        ndp.Ndp(ndp.SOLICITATION, B, nonce=b"abcdef").emit(V6, group),
        *(ndp.Ndp(ndp.ADVERTISEMENT, B, MAC, flags).emit(B, A) for flags in (0, 0x60, 0xE0)),
        ndp.Ndp(ndp.ADVERTISEMENT, B, None, ndp.SOLICITED).emit(B, A),
        ip.build_icmp(A, ipv6.ALL_ROUTERS, Icmp(133, 0, 0, b"\x01\x01" + MAC), ttl=255),
        *ipv6.fragment(echo, 1300, 0x1234),
        *ipv6.fragment(ip.build(A, B, 17, udp.build(A, B, 40000, 9, bytes(3000))), 1500, 5),
        ip.build(A, B, 17, datagram[:-1] + b"x"),
        ip.build(A, B, 17, udp.build(A, B, 40000, 9, b"x", with_checksum=False)),
        echo[:-1] + b"x",
        ip.build(A, B, 253, b"experimental"),
        ip.build(A, B, ipv6.NO_NEXT_HEADER, b""),
        ip.build(A, B, ipv6.HOP_BY_HOP, b"\x11\x00\x05\x02\x00\x00\x01\x00" + datagram),
        ip.build(A, B, ipv6.DESTINATION_OPTIONS, b"\x11\x00\x01\x04" + bytes(4) + datagram),
    ]
    return [Frame(MAC, MAC, ETHERTYPE_IPV6, packet).emit() for packet in packets]
