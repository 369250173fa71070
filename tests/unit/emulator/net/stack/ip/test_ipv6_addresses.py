"""IPv6 addresses and routes; the expected texts and orders are Linux's."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import LOOPBACK6, V6, Prefix, format_ip, parse_address, parse_ip
from podwire.emulator.net.stack.ip.fib import NextHop, Route, RouteType
from podwire.emulator.net.stack.ip.rules import Rule
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.wire import ipv4, udp
from podwire.emulator.net.wire.ndp import Ndp
from tests.support.net.ipv6_lab import ABSENT, FAR, NEAR, A, B, Inbox, Ipv6Lab, route

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs


def addresses(ns: NetNs, dev: str = "eth0") -> list[str]:
    return [
        f"{format_ip(each.ip)}{' dadfailed' * each.dadfailed}{' tentative' * each.tentative}"
        for each in ns.addrs(6)
        if each.dev == dev
    ]


def test_an_ipv4_kernel_has_only_the_loopback_address_and_no_ipv6_layer() -> None:
    root = Kernel("node", clock=lambda: 0.0, rng=random.Random(1)).root
    root.link_add("e0", "veth", peer="e1")
    for dev in ("e0", "e1"):
        root.link_set(dev, up=True)
    listed = root.addrs(6), root.routes("local", 6), root.routes("main", 6), root.neighs(6)
    assert addresses(root, "lo") == ["::1"]
    assert root.v6 is None
    assert root.is_local(LOOPBACK6)
    assert listed == (root.addrs(6), root.routes("local", 6), root.routes("main", 6), ())
    with pytest.raises(UsageError, match="IPv6 is disabled on this device"):
        root.addr_add("e0", parse_address(A), 64)
    root.sysctl["net.ipv6.conf.e0.disable_ipv6"] = 0
    assert [each.dev for each in root.addrs(6)] == ["lo", "e0"]


def test_addresses_are_listed_by_scope_and_routes_after_their_subnets() -> None:
    lab = Ipv6Lab()
    lab.a.addr_add("eth0", parse_address("fd71:1::3"), 48, nodad=True)
    assert addresses(lab.a) == ["fd71:1::3", A, "fe80::ff:fe00:102"]
    assert [(str(each.dst), each.metric) for each in lab.a.routes("main", 6)] == [
        ("fd71:1::/64", 256),
        ("fd71:1::/48", 256),
        ("fe80::/64", 256),
        ("::/0", 1024),
    ]
    local = [
        f"{each.type} {each.dst}" for each in lab.router.routes("local", 6) if each.dev == "e1"
    ]
    assert local == [
        "anycast fd71:1::/128",
        f"local {NEAR}/128",
        "anycast fe80::/128",
        "local fe80::ff:fe00:101/128",
        "multicast ff00::/8",
    ]
    assert lab.ping(lab.a, "fd71:1::", wait_s=1) == [(NEAR, 129, 0)]


def test_an_address_is_tentative_until_its_solicitation_stays_unanswered() -> None:
    lab = Ipv6Lab()
    sent = lab.watch(lab.a, "eth0")
    lab.a.addr_add("eth0", parse_address(ABSENT), 64)
    assert addresses(lab.a)[0] == f"{ABSENT} tentative"
    assert lab.a.source_address(parse_address(B)) == parse_address(A)
    lab.advance(0.999)
    ((at, probe),) = sent
    assert (probe.src, format_ip(probe.dst), probe.ttl) == (V6, "ff02::1:ff00:9", 255)
    assert Ndp.parse(probe.data).target == parse_address(ABSENT)
    lab.advance(at + 0.99 - lab.now)
    assert not lab.a.is_local(parse_address(ABSENT))
    lab.advance(0.02)
    assert lab.reaches(lab.b, ABSENT)


def test_a_duplicate_address_stays_unusable() -> None:
    lab = Ipv6Lab()
    lab.a.addr_add("eth0", parse_address(NEAR), 64)
    lab.advance(5)
    assert addresses(lab.a)[0] == f"{NEAR} dadfailed tentative"
    # As in Linux, advertisements for a failed address never reach the neighbor table.
    assert lab.ping(lab.a, NEAR, wait_s=4) == [(A, 1, 3)]
    assert f"{NEAR} used by 02:00:00:00:01:01" in lab.kernel.log.records()[-1].text


def test_a_hairpin_port_does_not_make_a_host_its_own_duplicate() -> None:
    lab = Ipv6Lab()
    lab.router.link_add("br0", "bridge")
    lab.router.link_set("br0", up=True)
    lab.router.link_set("e1", master="br0", hairpin=True)
    lab.a.addr_add("eth0", parse_address(ABSENT), 64)
    lab.advance(2)
    assert addresses(lab.a)[0] == ABSENT


@pytest.mark.parametrize(
    ("off", "on"), [({"up": False}, {"up": True}), ({"mtu": 1279}, {"mtu": 1280})]
)
def test_a_device_loses_all_ipv6_state(off: dict[str, int], on: dict[str, int]) -> None:
    lab = Ipv6Lab()
    assert lab.reaches(lab.a, B)
    lab.a.link_set("eth0", **off)
    assert (addresses(lab.a), lab.a.routes("main", 6), lab.a.neighs(6)) == ([], (), ())
    assert [each.dev for each in lab.a.routes("local", 6)] == ["lo"]
    lab.a.link_set("eth0", **on)
    assert addresses(lab.a) == ["fe80::ff:fe00:102 tentative"]


def test_the_link_local_address_waits_for_a_carrier_and_follows_its_device() -> None:
    lab = Ipv6Lab()
    lab.a.link_add("x0", "veth", peer="x1", peer_ns=lab.b)
    lab.a.link_set("x0", up=True)
    assert addresses(lab.a, "x0") == []
    lab.b.link_set("x1", up=True)
    lab.a.link_set("x0", new_name="y0")
    lab.advance(2)
    (address,) = addresses(lab.a, "y0")
    assert lab.reaches(lab.b, f"{address}%x1")
    lab.b.addr_add("x1", parse_address(ABSENT), 64)
    lab.kernel.netns_del("b")
    lab.advance(2)
    assert {each.dev for each in lab.a.routes("local", 6)} == {"lo", "eth0"}


@pytest.mark.parametrize(
    ("dst", "source"),
    [
        ("fd71:3::9", "fd71:3::2"),
        ("2001:db8:9::1", "2001:db8::2"),
        ("fd71:9::1", "fd71:3::2"),
        ("fe80::9", "fe80::ff:fe00:102"),
        ("fd71:9::2", "fd71:9::2"),
    ],
)
def test_source_selection(dst: str, source: str) -> None:
    a = Ipv6Lab().a
    for dev, text in (("eth0", "fd71:3::2"), ("eth0", "2001:db8::2"), ("lo", "fd71:9::2")):
        a.addr_add(dev, parse_address(text), 128 if dev == "lo" else 64, nodad=True)
    assert a.source_address(parse_address(dst)) == parse_address(source)


@pytest.mark.parametrize(
    ("bad", "message"),
    [
        (route("fd01::/64", "fe80::9"), "Egress device not specified"),
        (route("fd01::/64", B), "No route to host"),
        (route("fd01::/64", A), "Gateway can not be a local address"),
        (route("fd01::/64", "ff02::1", dev="eth0"), "Invalid gateway address"),
        (route("fd01::/64", "10.0.0.1", dev="eth0"), "does not support RTA_VIA"),
        (route("fd01::/64", B, onlink=True), "Nexthop device required for onlink"),
        (route("fd01::/64", dev="eth0", src=parse_address(B)), "Invalid source address"),
        (route("::/0", ABSENT), "File exists"),
        (route("fd01::/64", nexthops=(NextHop("", parse_address(NEAR)),) * 2), "File exists"),
    ],
)
def test_invalid_routes_are_rejected(bad: Route, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        Ipv6Lab().a.route_add(bad)


def test_next_hops_are_appended_and_deleted_one_by_one() -> None:
    a = Ipv6Lab().a
    before = a.routes("main", 6)
    a.route_change(route("::/0", ABSENT), mode="append")
    hops = tuple(NextHop("eth0", parse_address(each)) for each in (NEAR, ABSENT))
    assert a.routes("main", 6)[-1].nexthops == hops
    a.route_del(route("::/0", ABSENT))
    assert a.routes("main", 6) == before


def test_a_multipath_route_loses_only_the_next_hop_of_a_deleted_device() -> None:
    router = Ipv6Lab().router
    hops = (NextHop("e1", parse_address(A)), NextHop("f1", parse_address(B)))
    router.route_add(route("::/0", nexthops=hops))
    router.link_del("f1")
    assert router.routes("main", 6)[-1] == route("::/0", A, dev="e1", metric=1024)


def test_a_route_with_a_gateway_replaces_one_with_a_gateway() -> None:
    a = Ipv6Lab().a
    a.route_add(route("fd01::/64", dev="eth0"))
    a.route_change(route("fd01::/64", NEAR), mode="append")
    a.route_replace(route("fd01::/64", ABSENT))
    assert [each.gateway for each in a.routes("main", 6)[:2]] == [None, parse_address(ABSENT)]


def test_rules_apply_to_their_own_family() -> None:
    lab = Ipv6Lab()
    lab.router.routing_policy().add(Rule(5, action="blackhole"))
    policy = lab.router.routing_policy(6)
    lab.router.route_add(route("::/0", type=RouteType.PROHIBIT, table="7"))
    assert lab.reaches(lab.a, B)
    policy.add(Rule(10, src=Prefix.parse_any(A), iif="e1", table="7"))
    assert lab.ping(lab.a, B) == [(NEAR, 1, 1)]
    assert lab.reaches(lab.a, FAR)
    assert lab.reaches(lab.a, "fe80::ff:fe00:101%eth0")


def test_an_ipv4_route_can_have_an_ipv6_gateway() -> None:
    lab = Ipv6Lab()
    src, dst = parse_ip("10.0.0.2"), parse_ip("10.0.0.1")
    lab.a.addr_add("lo", src, 32)
    lab.router.addr_add("lo", dst, 32)
    lab.router.delivery = inbox = Inbox()
    lab.a.route_add(route("10.0.0.0/8", "fe80::ff:fe00:101", dev="eth0"))
    assert lab.a.source_address(dst) == src
    lab.send(lab.a, ipv4.build(src, dst, udp.PROTO, udp.build(src, dst, 1, 2, b"")))
    assert (len(inbox.packets), lab.a.neighs()) == (1, ())


def test_a_disabled_device_drops_ipv6() -> None:
    lab = Ipv6Lab()
    assert lab.reaches(lab.a, B)
    lab.b.sysctl["net.ipv6.conf.all.disable_ipv6"] = 1
    assert (lab.ping(lab.a, B), lab.b.addrs(6)) == ([], ())
    assert lab.b.drops[DropReason.IPV6_DISABLED].packets == 1
