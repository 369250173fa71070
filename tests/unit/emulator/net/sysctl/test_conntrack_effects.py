"""The conntrack sysctls that cannot be compared with a Linux namespace, and Linux's defaults."""

from __future__ import annotations

import pytest

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.wire import ipv4
from podwire.emulator.userland.shell.proc_sys import read_sysctl, write_sysctl
from tests.support.net.joined_kernels import Segment

GRE = 47


class Node:
    """A node that tracks the packets between two pods."""

    def __init__(self, **settings: int) -> None:
        self.net = Segment(1)
        self.root = self.net.kernels[0].root
        self.root.netfilter.restore("*filter\n-A FORWARD -m conntrack --ctstate NEW\nCOMMIT\n")
        self.client, self.server = self.net.pod(0, 2), self.net.pod(0, 3)
        for name, value in settings.items():
            write_sysctl(self.root, f"net.netfilter.{name}", str(value))

    def count(self) -> int:
        return int(read_sysctl(self.root, "net.netfilter.nf_conntrack_count"))


@pytest.mark.parametrize(("buckets", "replies"), [(65536, [True, False]), (1, [True, True])])
def test_a_full_table_evicts_only_from_crowded_buckets(buckets: int, replies: list[bool]) -> None:
    node = Node(nf_conntrack_max=1, nf_conntrack_buckets=buckets)
    assert [node.net.ping(node.client, "10.2.1.3") is not None for _ in replies] == replies
    assert node.count() == 1


@pytest.mark.parametrize(("timeout_s", "left"), [(600, 1), (5, 0)])
def test_other_protocols_have_the_generic_timeout(timeout_s: int, left: int) -> None:
    node = Node(nf_conntrack_generic_timeout=timeout_s)
    node.client.output(ipv4.build(parse_ip("10.2.1.2"), parse_ip("10.2.1.3"), GRE, bytes(8)))
    node.net.advance(10)
    assert node.count() == left


def test_defaults_are_those_of_linux() -> None:
    defaults = {
        "core.somaxconn": "4096",
        "ipv4.ip_local_port_range": "32768\t60999",
        "ipv4.neigh.default.gc_thresh1": "128",
        "ipv4.neigh.default.gc_thresh2": "512",
        "ipv4.neigh.default.gc_thresh3": "1024",
        "ipv4.tcp_fin_timeout": "60",
        "ipv4.tcp_keepalive_intvl": "75",
        "ipv4.tcp_keepalive_probes": "9",
        "ipv4.tcp_keepalive_time": "7200",
        "ipv4.tcp_mtu_probing": "0",
        "ipv4.tcp_retries2": "15",
        "ipv4.tcp_syn_retries": "6",
        "ipv4.tcp_tw_reuse": "2",
        "netfilter.nf_conntrack_tcp_be_liberal": "0",
        "netfilter.nf_conntrack_tcp_loose": "1",
        "netfilter.nf_conntrack_udp_timeout": "30",
        "netfilter.nf_conntrack_udp_timeout_stream": "120",
    }
    root = Node().root
    assert {name: read_sysctl(root, f"net.{name}") for name in defaults} == defaults
