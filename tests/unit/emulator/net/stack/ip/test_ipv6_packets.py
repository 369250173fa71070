"""IPv6 packets between two hosts and a router: neighbor discovery, errors and fragments."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.packet import UDP, DropReason, Packet
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.wire import icmpv6, ipv6, udp
from podwire.emulator.net.wire.ndp import ADVERTISEMENT, OVERRIDE, ROUTER, SOLICITED, Ndp
from tests.support.net.ipv6_lab import ABSENT, FAR, NEAR, A, B, Inbox, Ipv6Lab, route

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

SRC, DST = parse_address(A), parse_address(B)


def neighbors(ns: NetNs) -> list[str]:
    return [f"{format_ip(n.ip)}{' router' * n.router} {n.state}" for n in ns.neighs(6)]


def datagram(size: int) -> bytes:
    return ipv6.build(SRC, DST, UDP, udp.build(SRC, DST, 1, 2, bytes(size)))


def inject(lab: Ipv6Lab, data: bytes) -> None:
    """Send a packet from ``a`` to the router's MAC address, whatever it contains."""
    device = lab.a.device("eth0")
    device.transmit(Skb.of(Packet(data), lab.router.device("e1").mac, device.mac))


def test_neighbor_discovery_precedes_the_first_packet() -> None:
    lab = Ipv6Lab()
    asked, answered = lab.watch(lab.a, "eth0"), lab.watch(lab.router, "e1")
    assert lab.ping(lab.a, B) == [(B, 129, 0)]
    solicitation, advertisement = asked[0][1], answered[0][1]
    assert (solicitation.src, format_ip(solicitation.dst)) == (SRC, "ff02::1:ff00:1")
    assert Ndp.parse(advertisement.data).flags == ROUTER | SOLICITED | OVERRIDE
    assert answered[-1][1].ttl == 63
    assert neighbors(lab.a) == [f"{NEAR} router REACHABLE"]
    lab.advance(6)
    assert f"{A} REACHABLE" in neighbors(lab.router)
    assert not lab.kernel.drop_totals


def test_a_forwarded_or_non_overriding_advertisement_changes_no_address() -> None:
    lab = Ipv6Lab()
    assert lab.reaches(lab.router, A)
    e1, near, other = lab.router.device("e1"), parse_address(NEAR), b"\x02other"
    overriding = Ndp(ADVERTISEMENT, SRC, other, OVERRIDE).emit(SRC, near)
    inject(lab, ipv6.decrement_ttl(overriding))
    inject(lab, Ndp(ADVERTISEMENT, SRC, other).emit(SRC, near))
    assert neighbors(lab.router) == [f"{A} STALE"]
    assert lab.router.neigh.resolved(e1, SRC) == lab.a.device("eth0").mac
    inject(lab, overriding)
    assert lab.router.neigh.resolved(e1, SRC) == other


def test_a_program_answers_for_an_address_on_no_device() -> None:
    lab = Ipv6Lab()
    resolver, ip = lab.router.ipv6().resolver, parse_address(ABSENT)
    resolver.answer_for(lab.router.device("e1"), ip)
    lab.router.route_add(route(ABSENT, type=RouteType.BLACKHOLE))
    for _ in range(3):
        assert lab.ping(lab.a, ABSENT, wait_s=50) == []
    assert lab.a.neigh.resolved(lab.a.device("eth0"), ip) == lab.router.device("e1").mac
    resolver.stop_answering(ip)
    lab.ping(lab.a, ABSENT, wait_s=50)
    assert f"{ABSENT} FAILED" in neighbors(lab.a)


def test_multicast_and_link_local_addresses_stay_on_their_link() -> None:
    lab = Ipv6Lab()
    own, router = "fe80::ff:fe00:102", "fe80::ff:fe00:101"
    assert sorted(each[0] for each in lab.ping(lab.a, "ff02::1%eth0")) == [router, own]
    assert lab.ping(lab.a, "ff02::2%eth0") == [(router, 129, 0)]
    assert lab.reaches(lab.a, f"{own}%eth0")
    assert lab.reaches(lab.router, f"{own}%e1")
    assert not lab.reaches(lab.router, f"{own}%f1")
    assert not lab.reaches(lab.a, "fe80::ff:fe00:201%eth0")
    assert lab.ping(lab.a, B, src=own) == [(router, 1, 2)]


def test_errors_of_a_router() -> None:
    lab = Ipv6Lab()
    for number, kind in enumerate((RouteType.UNREACHABLE, RouteType.PROHIBIT, RouteType.BLACKHOLE)):
        lab.router.route_add(route(f"fd72:{number}::/64", type=kind))
    assert lab.ping(lab.a, "fd73::1") == lab.ping(lab.a, "fd72::1") == [(NEAR, 1, 0)]
    assert lab.ping(lab.a, "fd72:1::1") == [(NEAR, 1, 1)]
    assert lab.ping(lab.a, "fd72:2::1") == []
    assert lab.ping(lab.a, B, ttl=1) == [(NEAR, 3, 0)]
    assert lab.ping(lab.a, "fd71:2::9", wait_s=3) == [(NEAR, 1, 3)]
    assert lab.ping(lab.a, ABSENT, wait_s=3) == [(A, 1, 3)]
    (error,) = lab.send(lab.a, ipv6.build(SRC, DST, 253, bytes(1400)))
    assert icmpv6.parse(error.data[40:], DST, SRC)[:3] == (4, 1, 6)
    assert len(error.data) == ipv6.MIN_MTU


def test_a_trace_follows_an_echo_and_the_error_about_it() -> None:
    lab = Ipv6Lab()
    trace = lab.kernel.trace_arm(TraceFilter.icmp(0, 1))
    assert lab.reaches(lab.a, B)
    delivered = [(each.netns, each.direction) for each in trace.take() if each.stage == "deliver"]
    assert delivered == [("b", "request"), ("a", "reply")]
    lab.ping(lab.a, "fd71:2::9", wait_s=3)
    (drop,) = (each for each in trace.steps if each.stage == "drop")
    assert drop.detail == "neigh_failed: fd71:2::9 dev f1: no neighbor advertisement"
    assert (trace.steps[-1].direction, trace.steps[-1].header["flags"]) == (
        "error",
        "address unreachable",
    )


def test_errors_are_rate_limited_and_never_about_errors() -> None:
    lab = Ipv6Lab()
    assert sum(len(lab.ping(lab.a, B, ttl=1)) for _ in range(20)) == 6
    lab.advance(1)
    error = icmpv6.emit(icmpv6.Icmp(icmpv6.UNREACHABLE, 0, 0, datagram(0)), SRC, DST)
    assert lab.send(lab.a, ipv6.build(SRC, DST, ipv6.ICMP, error, ttl=1)) == []


def test_only_the_sender_fragments() -> None:
    lab = Ipv6Lab()
    for _ in range(3):
        assert lab.reaches(lab.a, B, size=1400)
    lab.router.link_set("f1", mtu=1300)
    lab.b.link_set("eth0", mtu=1300)
    assert lab.ping(lab.a, B, size=1400) == [(NEAR, 2, 0)]
    for size in (8, 8, 8, 1400):
        assert lab.reaches(lab.a, B, size=size)
    sent = lab.watch(lab.a, "eth0")
    assert lab.reaches(lab.a, B, size=1400)
    assert [each.payload_len for _, each in sent] == [1248, 160]
    lab.advance(600)
    assert lab.a.path_mtu(DST) is None


def test_an_mtu_below_the_minimum_is_used_from_a_route_but_not_from_a_router() -> None:
    lab = Ipv6Lab()
    lab.router.route_add(route(f"{B}/128", dev="f1", mtu=1000))
    assert lab.ping(lab.a, B, size=1100) == [(NEAR, 2, 0)]
    assert lab.a.path_mtu(DST) is None
    lab.a.route_add(route(f"{B}/128", NEAR, mtu=1000))
    sent = lab.watch(lab.a, "eth0")
    assert lab.reaches(lab.a, B, size=1100)
    assert [each.payload_len for _, each in sent] == [952, 156]


def test_a_tracking_router_restores_the_size_of_the_fragments() -> None:
    lab = Ipv6Lab()
    lab.router.netfilter.of(6).restore("*filter\n-A FORWARD -m conntrack --ctstate NEW\nCOMMIT\n")
    assert lab.reaches(lab.a, B)
    lab.b.delivery = inbox = Inbox()
    forwarded = lab.watch(lab.router, "f1")
    for fragment in reversed(ipv6.fragment(datagram(2000), 1300, 7)):
        inject(lab, fragment)
    assert [each.payload_len for _, each in forwarded] == [1248, 760]
    assert [each.data for each in inbox.packets] == [ipv6.decrement_ttl(datagram(2000))]
    lab.router.link_set("f1", mtu=1400)
    assert lab.ping(lab.a, B, size=2000) == [(NEAR, 2, 0)]


def test_reassembly_waits_for_a_minute() -> None:
    lab = Ipv6Lab()
    first = ipv6.fragment(datagram(2000), 1280, 7)[0]
    assert lab.send(lab.a, first, wait_s=59) == []
    (error,) = lab.send(lab.a, first, wait_s=2)
    assert icmpv6.parse(error.data[40:], DST, SRC)[:2] == (3, 1)
    assert lab.b.drops[DropReason.REASSEMBLY_TIMEOUT].packets == 1


@pytest.mark.parametrize("size", [0, 3000])
@pytest.mark.parametrize("kind", [ipv6.HOP_BY_HOP, ipv6.ROUTING, ipv6.DESTINATION_OPTIONS])
def test_extension_headers_are_skipped(kind: int, size: int) -> None:
    lab = Ipv6Lab()
    lab.b.delivery = inbox = Inbox()
    data = ipv6.build(SRC, DST, kind, bytes((UDP, 0)) + bytes(6) + datagram(size)[40:])
    lab.send(lab.a, data)
    (packet,) = inbox.packets
    assert (packet.proto, packet.header_len, packet.dport) == (UDP, 48, 2)
    assert packet.data == ipv6.decrement_ttl(data)


@pytest.mark.parametrize(("src", "dst"), [("::1", FAR), (A, "::1"), ("ff02::1", FAR), ("::", B)])
def test_martian_addresses_are_dropped_silently(src: str, dst: str) -> None:
    lab = Ipv6Lab()
    responses = lab.watch(lab.router, "e1")
    inject(lab, ipv6.build(parse_address(src), parse_address(dst), UDP, bytes(8)))
    assert (lab.kernel.drop_totals, responses) == ({DropReason.MARTIAN: 1}, [])
