"""IPv6 codecs round-trip, and no packet makes the kernel raise."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.net.addr import V6, parse_address
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire import icmpv6, ip, ipv6, udp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV6
from podwire.emulator.net.wire.icmpv4 import Icmp
from podwire.emulator.net.wire.rewrite import rewrite_bytes, rewrite_icmp_error_payload
from tests.support.net.ipv6_lab import NEAR, A, B, Ipv6Lab

addresses = st.integers(0, 2**128 - 1).map(V6.__or__)
known = st.sampled_from((A, B, NEAR, "::", "ff02::1", "fe80::ff:fe00:101")).map(parse_address)
small_bytes = st.lists(st.sampled_from((0, 0, 1, 8, 17, 44, 58, 60, 255)), max_size=48).map(bytes)


@given(addresses, addresses, addresses, st.integers(0, 65535), st.booleans(), st.binary(max_size=9))
def test_nat_keeps_checksums_valid(
    src: int, dst: int, new: int, port: int, source: bool, payload: bytes
) -> None:
    def rewritten(data: bytes) -> Packet:
        return Packet(rewrite_bytes(data, source=source, ip=new, port=port))

    original = ipv6.build(src, dst, udp.PROTO, udp.build(src, dst, 1, 2, payload))
    datagram = rewritten(original)
    ports = (port, 2) if source else (1, port)
    assert udp.Udp.parse(datagram.data[40:], datagram.src, datagram.dst) == (*ports, payload)
    echo = rewritten(ip.build_icmp(src, dst, Icmp(icmpv6.ECHO_REQUEST, 0, 7, payload)))
    assert icmpv6.parse(echo.data[40:], echo.src, echo.dst).ident == port
    about = ip.build_icmp(dst, src, Icmp(icmpv6.UNREACHABLE, 4, 0, original))
    error = rewritten(rewrite_icmp_error_payload(about, source=source, ip=new, port=port))
    assert icmpv6.parse(error.data[40:], error.src, error.dst).payload == datagram.data


@given(st.integers(1, 9000), st.integers(1280, 1500))
def test_fragments_fit_and_add_up(size: int, mtu: int) -> None:
    payload = (bytes(range(251)) * 36)[:size]
    fragments = ipv6.fragment(ipv6.build(V6 | 1, V6 | 2, udp.PROTO, payload), mtu, 7)
    assert all(len(ipv6.validate(each)) == len(each) <= mtu for each in fragments)
    assert b"".join(ipv6.split_fragment(each)[1] for each in fragments) == payload


@given(
    st.lists(
        st.tuples(known, known, st.sampled_from((0, 6, 17, 43, 44, 58, 59, 60)), small_bytes),
        max_size=8,
    ),
    st.sampled_from((1, 2, 128, 129, 135, 136, 137)),
)
def test_no_packet_raises(packets: list[tuple[int, int, int, bytes]], kind: int) -> None:
    lab = Ipv6Lab()
    device, router = lab.a.device("eth0"), lab.router.device("e1").mac
    for src, dst, proto, body in packets:
        data = ipv6.build(src, dst, proto, body)
        messages = (Icmp(kind, 0, 0, each) for each in (body, data))
        for each in (data, data[:-1], *(ip.build_icmp(src, dst, m, ttl=255) for m in messages)):
            device.transmit(Skb(router, device.mac, ETHERTYPE_IPV6, each))
    lab.advance(700)
    assert lab.reaches(lab.b, NEAR)
