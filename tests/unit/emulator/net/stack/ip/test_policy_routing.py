"""Rules choose the table that packets are routed by."""

from __future__ import annotations

from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.ip.rules import FULL_MASK, Rule
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.packet import DropReason
from tests.support.net.joined_kernels import Segment


def test_a_rule_diverts_a_cached_flow_of_one_source_only() -> None:
    net = Segment()
    pod, other, root = net.pod(0, 2), net.pod(0, 3), net.kernels[0].root
    net.pod(1, 2)
    for _ in range(3):
        assert net.ping(pod, "10.2.2.2").icmp_type == 0
    root.route_add(Route(Prefix(0, 0), type=RouteType.PROHIBIT, table="100"))
    rule = Rule(10, src=Prefix.parse("10.2.1.2/32"), iif="cni0", table="100")
    root.routing_policy().add(rule)
    assert net.ping(pod, "10.2.2.2").icmp_type == 3
    assert net.ping(other, "10.2.2.2").icmp_type == 0
    root.routing_policy().delete(rule)
    assert net.ping(pod, "10.2.2.2").icmp_type == 0


def test_a_mark_of_mangle_output_reroutes_the_packet() -> None:
    net = Segment()
    root = net.kernels[0].root
    root.link_add("d0", "dummy")
    root.link_set("d0", up=True)
    root.route_add(Route(Prefix(0, 0), dev="d0", table="7"))
    root.routing_policy().add(Rule(10, mark=7, mask=FULL_MASK, table="7"))
    assert net.ping(root, "172.17.4.202").icmp_type == 0
    run_iptables(root.netfilter, ["-t", "mangle", "-A", "OUTPUT", "-j", "MARK", "--set-mark", "7"])
    assert net.ping(root, "172.17.4.202") is None
    assert root.link("d0").tx_packets == 1


def test_rp_filter_follows_the_rules() -> None:
    net = Segment()
    root, peer = net.kernels[0].root, net.kernels[1].root
    root.sysctl["net.ipv4.conf.all.rp_filter"] = 1
    assert net.ping(peer, "172.17.4.201").icmp_type == 0
    root.route_add(Route(Prefix(0, 0), dev="cni0", table="7"))
    root.routing_policy().add(Rule(10, src=Prefix(parse_ip("172.17.4.201"), 32), table="7"))
    assert net.ping(peer, "172.17.4.201") is None
    assert root.drops[DropReason.MARTIAN].packets == 1
