"""The targets LOG, TRACE and TCPMSS."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.netfilter.conntrack.settings import LOG_ALL_NETNS
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import tcp
from podwire.emulator.net.wire.checksum import checksum, pseudo_header_sum
from tests.support.net.joined_kernels import Segment

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs


def iptables(ns: NetNs, *lines: str) -> None:
    for line in lines:
        result = run_iptables(ns.netfilter, line.split())
        assert result.exit_code == 0, result.stderr


def logged(ns: NetNs) -> list[str]:
    return [re.sub(r" ID=\d+", "", record.text) for record in ns.kernel.log.records()]


def test_log_writes_every_packet_of_a_flow() -> None:
    net = Segment()
    client, root = net.pod(0, 2), net.kernels[0].root
    net.pod(1, 2).sockets.udp_bind(0, 53)
    iptables(root, "-A FORWARD -p udp -j LOG --log-prefix dns:")
    sock = client.sockets.udp_bind(0, 4000)
    for _ in range(6):
        sock.send(b"?", Endpoint(parse_ip("10.2.2.2"), 53))
        net.settle()
    assert logged(root) == 6 * [
        "dns:IN=cni0 OUT=flannel.1 PHYSIN=veth2 SRC=10.2.1.2 DST=10.2.2.2 LEN=29 TOS=0x00 "
        "PREC=0x00 TTL=63 DF PROTO=UDP SPT=4000 DPT=53 LEN=9 "
    ]


def test_other_namespaces_log_only_with_nf_log_all_netns() -> None:
    net = Segment(1)
    pod = net.pod(0, 2)
    iptables(pod, "-A OUTPUT -j LOG")
    net.ping(pod, "10.2.1.1")
    assert logged(pod) == []
    pod.kernel.root.sysctl[LOG_ALL_NETNS] = 1
    net.ping(pod, "10.2.1.1")
    assert logged(pod)[0].endswith("PROTO=ICMP TYPE=8 CODE=0 SEQ=1 ")


def test_trace_names_rules_returns_and_policies() -> None:
    net = Segment()
    root = net.kernels[0].root
    iptables(root, "-t raw -A OUTPUT -p icmp -j TRACE", "-N A", "-A A -p tcp", "-A OUTPUT -j A")
    net.ping(root, "172.17.4.202")
    assert [line.split()[1] for line in logged(root)] == [
        *("raw:OUTPUT:policy:2", "filter:OUTPUT:rule:1"),
        *("filter:A:return:2", "filter:OUTPUT:policy:2"),
    ]


@pytest.mark.parametrize(
    ("option", "mss"),
    [("--set-mss 1200", 1200), ("--set-mss 1450", 1410), ("--clamp-mss-to-pmtu", 1260)],
)
def test_tcpmss_lowers_the_mss_of_both_directions(option: str, mss: int) -> None:
    net = Segment()
    client, root = net.pod(0, 2), net.kernels[0].root
    listener = net.pod(1, 2).sockets.tcp_listen(0, 80)
    root.link_set("flannel.1", mtu=1300)
    rule = "-t mangle -A FORWARD -p tcp --tcp-flags SYN,RST SYN -j"
    iptables(root, f"{rule} TCPMSS {option}", f"{rule} LOG --log-tcp-options")
    client.sockets.tcp_connect(Endpoint(parse_ip("10.2.2.2"), 80))
    net.settle()
    assert listener.accept() is not None
    assert [line.partition("OPT (")[2][:8] for line in logged(root)] == [f"0204{mss:04X}"] * 2


@pytest.mark.parametrize("padding", [0, 1])
def test_the_checksum_follows_an_mss_at_any_offset(padding: int) -> None:
    options = (b"\1" * padding + b"\2\4\5\xb4").ljust(8, b"\1")
    segment = bytearray(bytes(12) + b"\x70\2" + bytes(6) + options)
    pseudo = pseudo_header_sum(1, 2, tcp.PROTO, len(segment))
    segment[16:18] = checksum(bytes(segment), pseudo).to_bytes(2, "big")
    assert tcp.Tcp.parse(tcp.with_lower_mss(bytes(segment), 0, 999), 1, 2).options.mss == 999
