"""The headers that are found in the datagrams between nodes."""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.agents.node.terminal.core.headers import packets_in
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.wire import ethernet, ip, marked_frame, sleeve, tcp, udp, vxlan
from podwire.emulator.net.wire.dissection.dissector import MAX_DEPTH

PODS = parse_address("10.0.1.2"), parse_address("10.0.2.2")
PODS6 = parse_address("fd00:1::2"), parse_address("fd00:2::2")
NODES = parse_address("172.17.4.1"), parse_address("172.17.4.2")
NODES6 = parse_address("fd17::1"), parse_address("fd17::2")
NAME = bytes(range(6))


def syn(ends):
    return ip.build(*ends, tcp.PROTO, tcp.Tcp(4000, 80, 1, 0, tcp.SYN, 100).emit(*ends))


def datagram(ends, port, payload, **options):
    return ip.build(*ends, udp.PROTO, udp.build(*ends, port, port, payload), **options)


def frame(packet, ethertype=0):
    return ethernet.Frame(NAME, NAME, ethertype or ip.ethertype_of(packet), packet).emit()


def in_sleeve(*frames):
    body = b"".join(sleeve.MeshFrame(NAME, NAME, each).emit() for each in frames)
    return datagram(NODES, sleeve.PORT, NAME + body)


SYN = "10.0.1.2:4000 > 10.0.2.2:80 TCP [S]"
SYN6 = "[fd00:1::2]:4000 > [fd00:2::2]:80 TCP [S]"
SLEEVE = "172.17.4.1:6783 > 172.17.4.2:6783 UDP, Weave sleeve"
ARP = frame(bytes(28), ethernet.ETHERTYPE_ARP)
ECHO6 = ip.build(*PODS6, 58, bytes((128, 0, 0, 0, 1, 2, 3, 4)))
UNREACHABLE = ip.build(*PODS, 1, bytes((3, 1)) + bytes(6) + syn(PODS))
CASES = {
    "routed": (syn(PODS6), [[SYN6]]),
    "whole frame": (marked_frame.emit(1, frame(syn(PODS))), [[SYN]]),
    "IP in IP": (ip.build(*NODES, 4, syn(PODS)), [[SYN, "172.17.4.1 > 172.17.4.2 IP in IP"]]),
    "IPv6 in IP": (ip.build(*NODES6, 41, syn(PODS6)), [[SYN6, "fd17::1 > fd17::2 IPv6 in IP"]]),
    "real VXLAN": (
        vxlan.header(1) + frame(syn(PODS)),
        [[SYN, "0.0.0.0 > 0.0.0.0 UDP, VXLAN, VNI 1"]],
    ),
    "VXLAN over IPv6": (
        datagram(NODES6, 99, vxlan.header(7) + frame(syn(PODS6))),
        [[SYN6, "[fd17::1]:99 > [fd17::2]:99 UDP, VXLAN, VNI 7"]],
    ),
    "sleeve": (
        in_sleeve(frame(syn(PODS)), ARP, frame(syn(PODS6))),
        [[SYN, SLEEVE], [SYN6, SLEEVE]],
    ),
    "encrypted sleeve": (datagram(NODES, sleeve.PORT, b"\xee" * 90), [[f"{SLEEVE}, encrypted"]]),
    "fragment of a sleeve": (datagram(NODES, sleeve.PORT, b"\xee" * 88, frag=0x2000), []),
    "heartbeat": (in_sleeve(bytes(22)), []),
    "UDP like VXLAN": (
        datagram(PODS, 53, vxlan.header(1) + bytes(40)),
        [["10.0.1.2:53 > 10.0.2.2:53 UDP"]],
    ),
    "echo": (ECHO6, [["fd00:1::2 > fd00:2::2 ICMPv6 echo request"]]),
    "error": (UNREACHABLE, [["10.0.1.2 > 10.0.2.2 ICMP type 3, code 1"]]),
    "SCTP": (ip.build(*PODS, 132, bytes(20)), [["10.0.1.2 > 10.0.2.2 protocol 132"]]),
    "ARP": (datagram(NODES, 4789, vxlan.header(1) + ARP), []),
    "solicitation": (ip.build(*PODS6, 58, b"\x87" + bytes(7) + b"\xfd" * 16), []),
    "later fragment": (datagram(PODS, 53, bytes(8), frag=10), []),
}


@pytest.mark.parametrize("case", CASES)
def test_headers_are_listed_from_the_inside_out(case):
    data, expected = CASES[case]
    assert [[*map(str, headers)] for headers in packets_in(data)] == expected


def test_icmp_has_the_id_of_an_echo_or_the_ports_of_the_quoted_packet():
    assert packets_in(ECHO6)[0][0].echo_id == 0x102
    assert packets_in(UNREACHABLE)[0][0].quoted_ports == (4000, 80)


def test_the_depth_of_tunnels_is_limited():
    packet = syn(PODS)
    for _ in range(MAX_DEPTH):
        packet = ip.build(*NODES, 4, packet)
    assert packets_in(packet)
    assert not packets_in(ip.build(*NODES, 4, packet))


@given(st.integers(0, 120), st.binary(max_size=4))
@example(0, b"")
def test_damaged_and_truncated_datagrams_raise_nothing(position, damage):
    for data, _ in CASES.values():
        damaged = data[:position] + damage + data[position + len(damage) :]
        # A datagram that ends before the damage is covered by the position 0.
        for length in range(position, len(damaged) + 1):
            assert all(str(headers[0]) for headers in packets_in(damaged[:length]))
