"""IPv6 in netfilter, where no test in tests/interop compares it with Linux."""

from __future__ import annotations

import random

import pytest

from podwire.emulator.net.addr import V6, Prefix, format_ip, parse_address
from podwire.emulator.net.stack.hooks import Hook
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.netfilter.packet_log import describe_packet
from podwire.emulator.net.stack.packet import TCP, UDP, Packet
from podwire.emulator.net.wire import ip, tcp, udp
from podwire.emulator.net.wire.icmpv4 import Icmp
from tests.support.net.conntrack import run_conntrack

HOST, PEER = parse_address("fd00::1"), parse_address("fd00::2")


class Host:
    """A namespace with an address on eth0, and a peer behind it."""

    def __init__(self) -> None:
        kernel = Kernel("n", clock=lambda: 0.0, rng=random.Random(1), ipv6=True)
        self.ns, self.peer = kernel.root, kernel.netns_add("peer")
        self.ns.link_add("eth0", "veth", peer="eth0", peer_ns=self.peer)
        for ns, address in ((self.ns, HOST), (self.peer, PEER)):
            ns.link_set("eth0", up=True)
            ns.addr_add("eth0", address, 64, nodad=True)
        self.peer.route_add(Route(Prefix(V6, 0), gateway=HOST, dev="eth0"))
        self.netfilter = self.ns.netfilter.of(6)

    def ip6tables(self, line: str) -> str:
        result = run_iptables(self.netfilter, line.split())
        assert not result.exit_code, result.stderr
        return result.stdout

    def enter(self, packet: Packet) -> bool:
        return self.netfilter.hook(Hook.PREROUTING, packet, "eth0", "") is None


def datagram(src: str, dst: str) -> Packet:
    ends = parse_address(src), parse_address(dst)
    return Packet(ip.build(*ends, UDP, udp.build(*ends, 1000, 53, b"?")))


def echo() -> bytes:
    return ip.build_icmp(PEER, HOST, Icmp(128, 0, 7 << 16 | 1, b""), ttl=64)


def test_neighbor_discovery_is_untracked_and_passes_the_tables() -> None:
    host = Host()
    host.ip6tables("-A INPUT -m conntrack --ctstate UNTRACKED -j DROP")
    host.peer.output(echo())
    assert host.ip6tables("-vS INPUT 1").endswith("-c 1 72 -j DROP\n")
    assert not [*host.netfilter.conntrack]
    assert not host.ns.netfilter.tracking


@pytest.mark.parametrize(
    ("kind", "code"),
    [("no-route", 0), ("adm", 1), ("addr", 3), ("port", 4), ("policy", 5), ("reject-route", 6)],
)
def test_reject_sends_its_code(kind: str, code: int) -> None:
    host = Host()
    host.ip6tables(f"-A INPUT -p udp -j REJECT --reject-with {kind}")
    rule = f"-A INPUT -p icmpv6 --icmpv6-type 1/{code} -m conntrack --ctstate RELATED"
    run_iptables(host.peer.netfilter.of(6), rule.split())
    host.peer.output(datagram("fd00::2", "fd00::1").data)
    assert "-c 1 " in run_iptables(host.peer.netfilter.of(6), ["-vS", "INPUT", "1"]).stdout


@pytest.mark.parametrize(
    ("types", "matching"),
    [
        ("LOCAL", {"fd00::1"}),
        ("UNICAST", {"fd00::1", "fd00::2", "fd99::1"}),
        ("MULTICAST", {"ff02::1"}),
        ("UNICAST,MULTICAST", set()),
        ("UNICAST,UNREACHABLE", {"fd99::1"}),
    ],
)
def test_address_types(types: str, matching: set[str]) -> None:
    host = Host()
    host.ip6tables(f"-t raw -A PREROUTING -m addrtype --dst-type {types} -j DROP")
    addresses = ("fd00::1", "fd00::2", "fd99::1", "ff02::1")
    assert {dst for dst in addresses if not host.enter(datagram("fd00::2", dst))} == matching


def test_rpfilter_drops_sources_without_a_route_back() -> None:
    host = Host()
    host.ip6tables("-t raw -A PREROUTING -m rpfilter --invert -j DROP")
    sources = ("fd00::2", "fe80::2", "::", "fd99::1")
    assert [src for src in sources if not host.enter(datagram(src, "fd00::1"))] == ["fd99::1"]


def test_redirect_and_masquerade_take_the_global_address() -> None:
    host = Host()
    host.ip6tables("-t nat -A PREROUTING -j REDIRECT")
    host.ip6tables("-t nat -A OUTPUT -j REDIRECT")
    host.ip6tables("-t nat -A POSTROUTING -j MASQUERADE")
    arriving, local, leaving = (datagram(f"fd00::{n}", "fd00::9") for n in (2, 1, 3))
    host.enter(arriving)
    host.netfilter.hook(Hook.OUTPUT, local, "", "eth0")
    host.ip6tables("-t nat -F PREROUTING")
    host.enter(leaving)
    host.netfilter.hook(Hook.POSTROUTING, leaving, "", "eth0")
    found = [*map(format_ip, (arriving.dst, local.dst, leaving.src))]
    assert found == ["fd00::1", "::1", "fd00::1"]


def test_the_mss_is_clamped_to_the_mtu_less_60() -> None:
    host = Host()
    host.ip6tables("-t mangle -A OUTPUT -p tcp --syn -j TCPMSS --clamp-mss-to-pmtu")
    segment = tcp.Tcp(1, 2, 0, 0, tcp.SYN, 100, options=tcp.Options(mss=9000))
    packet = Packet(ip.build(HOST, PEER, TCP, segment.emit(HOST, PEER)))
    host.netfilter.hook(Hook.OUTPUT, packet, "", "eth0")
    assert tcp.mss_of(packet.data, packet.header_len) == 1440


def test_log_has_the_kernels_format() -> None:
    zeros = "0000:" * 6
    assert describe_packet(Packet(echo()), "eth0", "", 0, None) == (
        f"IN=eth0 OUT= SRC=fd00:{zeros}0002 DST=fd00:{zeros}0001 LEN=48 TC=0 HOPLIMIT=64 "
        "FLOWLBL=0 PROTO=ICMPv6 TYPE=128 CODE=0 ID=7 SEQ=1 "
    )


@pytest.mark.parametrize(
    ("options", "sources"),
    [
        ("", ["10.2.7.5", "fd00::a02:705", "fd00::2"]),
        ("-f ipv4", ["10.2.7.5"]),
        ("-f ipv6", ["fd00::a02:705", "fd00::2"]),
        ("-s 10.2.7.0/24", ["10.2.7.5"]),
        ("-s fd00::2", ["fd00::2"]),
        ("--dst-nat [fd00::1]:54", ["fd00::a02:705"]),
        ("-p icmpv6 --icmpv6-type 128 --icmpv6-id 7", ["fd00::2"]),
    ],
)
def test_conntrack_filters_by_version(options: str, sources: list[str]) -> None:
    host = Host()
    for version, packet in (
        (4, datagram("10.2.7.5", "10.0.0.1")),
        (6, datagram("fd00::a02:705", "fd00::1")),
        (6, Packet(echo())),
    ):
        netfilter = host.netfilter.of(version)
        netfilter.restore("*nat\n-A PREROUTING -p udp -j DNAT --to :54\nCOMMIT\n")
        for hook in (Hook.PREROUTING, Hook.INPUT):
            netfilter.hook(hook, packet, "eth0", "")
    lines = run_conntrack(host.ns.netfilter, ["-L", *options.split()]).stdout.splitlines()
    assert [line.split()[3].removeprefix("src=") for line in lines] == sources


def test_conntrack_rejects_mixed_versions() -> None:
    result = run_conntrack(Host().netfilter, ["-D", "-f", "ipv4", "-s", "fd00::2"])
    assert (result.exit_code, "mismatched address family" in result.stderr) == (2, True)
