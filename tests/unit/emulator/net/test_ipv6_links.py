"""IPv6 below the network layer: the switch, bridges, VXLAN, queues and the flow cache."""

from __future__ import annotations

import random

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import V6, parse_address, parse_ip
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices import qdisc
from podwire.emulator.net.stack.devices.impairment import ImpairedLink
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import ip, marked_frame, udp
from tests.support.net.joined_kernels import Segment
from tests.support.net.tcp_transfers import connected, transfer

SERVICE = "*nat\n-A PREROUTING -d 10.3.0.1/32 -j DNAT --to-destination 10.2.1.3\nCOMMIT\n"


def reaches(net: Segment, ns, dst: str, **options: object) -> bool:
    answer = net.ping(ns, dst, **options)
    return answer is not None and answer.is_reply


def received(net: Segment) -> list[int]:
    return [kernel.root.device("eth0").rx.packets for kernel in net.kernels]


def test_only_its_owner_gets_the_solicitation_for_a_machine() -> None:
    net = Segment(3, version=6)
    assert reaches(net, net.kernels[0].root, "172.17.4.202")
    assert received(net) == [2, 2, 0]


def test_other_solicitations_are_flooded() -> None:
    net = Segment(3, version=6)
    net.kernels[1].root.addr_add("eth0", net.ip("172.17.4.250"), 120)
    assert reaches(net, net.kernels[0].root, "172.17.4.250")
    assert received(net) == [2, 2, 1]


def test_a_machine_that_takes_the_address_of_a_removed_one_gets_its_solicitations() -> None:
    net = Segment(3, version=6)
    net.kernels[0].root.device("eth0").peer_del(net.node_ip(1))
    net.kernels[2].root.addr_add("eth0", net.node_address(1), 120)
    net.settle()
    assert reaches(net, net.kernels[0].root, "172.17.4.202")
    assert received(net) == [2, 0, 2]


def test_the_switch_advertises_a_server_whose_machine_is_down() -> None:
    net = Segment(version=6)
    root = net.kernels[0].root
    nic = root.device("eth0")
    nic.table.servers.add(net.node_address(1))
    net.down.add(1)
    root.sockets.ping_open().send(net.node_address(1), 1, b"")
    net.advance(0.1)
    assert root.neigh.resolved(nic, net.node_address(1)) == nic.table.peers[net.node_ip(1)]


def test_neighbor_discovery_travels_in_frames_and_the_rest_bare() -> None:
    net = Segment(version=6)
    net.kernels[0].root.sockets.ping_open().send(net.node_address(1), 1, b"")
    framed = []
    for number in (0, 1, 0, 1):
        (item,) = net.kernels[number].root.device("eth0").take_egress()
        framed.append(item.payload.startswith(marked_frame.MARK))
        ends = net.node_address(number), net.node_address(1 - number)
        assert marked_frame.endpoints(item.payload) == ends
        net.kernels[1 - number].root.device("eth0").receive_carrier(item.payload, 0)
    assert framed == [True, True, False, False]


@pytest.mark.parametrize("is_called", [False, True])
def test_a_service_on_the_same_bridge_needs_bridge_nf_call_ip6tables(is_called: bool) -> None:
    net = Segment(version=6)
    a, b, root = net.pod(0, 2), net.pod(0, 3), net.kernels[0].root
    root.sysctl["net.bridge.bridge-nf-call-ip6tables"] = int(is_called)
    net.restore(root, SERVICE)
    b.sockets.tcp_listen(V6, 80)
    connection = a.sockets.tcp_connect(Endpoint(net.ip("10.3.0.1"), 80))
    net.settle()
    assert connection.connected is is_called


def test_a_bridge_fragments_again_what_conntrack_has_reassembled() -> None:
    net = Segment(version=6)
    a, _ = net.pod(0, 2), net.pod(0, 3)
    net.restore(net.kernels[0].root, SERVICE)
    assert reaches(net, a, "10.2.1.3", size=4000, df=False)


def test_each_family_may_have_a_vxlan_device_with_the_same_vni_and_port() -> None:
    net = Segment(version=6)
    for number, kernel in enumerate(net.kernels):
        root, ends = kernel.root, {"local": net.node_ip(number), "remote": net.node_ip(1 - number)}
        root.link_add("second", "vxlan", vni=1, port=8472, dev="eth0", mtu=9000, **ends)
        root.link_set("second", up=True)
        root.addr_add("second", net.ip(f"10.9.0.{number + 1}"), 120)
        with pytest.raises(UsageError, match="already exists"):
            root.link_add("third", "vxlan", vni=1, port=8472, local=net.node_address(number))
    assert reaches(net, root, "10.9.0.1")
    assert reaches(net, root, "10.2.1.1")
    assert [root.link(name).mtu for name in ("flannel.1", "second")] == [1430, 1450]
    assert root.link("flannel.1").rx_packets == 1
    root.link_del("second")
    assert reaches(net, root, "10.2.1.1")


def test_invalid_vxlan_settings_are_rejected() -> None:
    root = Segment(version=6).kernels[0].root
    with pytest.raises(UsageError, match="Invalid argument"):
        root.link_set("flannel.1", mtu=1431)
    with pytest.raises(UsageError, match="Address family not supported"):
        root.fdb_replace("flannel.1", b"\2\0\0\0\0\1", parse_ip("10.0.0.1"))
    with pytest.raises(UsageError, match="same family"):
        root.link_add("x", "vxlan", vni=2, local=V6 | 5, remote=parse_ip("10.0.0.1"))
    with pytest.raises(UsageError, match="not emulated"):
        root.link_add("x", "vxlan", vni=2, remote=parse_address("fe80::1"))


@pytest.mark.parametrize("check", [b"\0\0", b"\x12\x34"])
def test_vxlan_over_ipv6_needs_its_checksum_also_on_the_flow_cache(check: bytes) -> None:
    net = Segment(version=6)
    a, b = net.pod(0, 2), net.pod(1, 2)
    there = b.sockets.udp_bind(V6, 53)
    here = a.sockets.udp_bind(V6, 0, Endpoint(net.ip("10.2.2.2"), 53))
    for _ in range(5):
        here.send(b"intact")
        net.settle()
        assert there.receive() is not None
    assert net.kernels[1].flows.hits
    here.send(b"intact")
    (item,) = net.kernels[0].root.device("eth0").take_egress()
    damaged = item.payload[:46] + check + item.payload[48:]
    net.kernels[1].root.device("eth0").receive_carrier(damaged, 0)
    assert there.receive() is None
    assert net.kernels[1].root.drops[DropReason.BAD_CHECKSUM].packets == 1


@pytest.mark.parametrize("outer", [4, 6])
def test_segments_from_the_wire_are_joined_and_cached(outer: int) -> None:
    net = Segment(version=6, outer=outer)
    a, b = net.pod(0, 2), net.pod(1, 2)
    ends, data = connected(net, a, b, "10.2.2.2"), random.Random(1).randbytes(300_000)
    transfer(net, *ends, data[:20000])
    misses, packets = [kernel.flows.misses for kernel in net.kernels], b.link("eth0").rx_packets
    assert transfer(net, *ends, data) == data
    assert [kernel.flows.misses for kernel in net.kernels] == misses
    assert b.link("eth0").rx_packets - packets < 50


@pytest.mark.parametrize("at", [46, 1000])
def test_the_node_drops_a_damaged_datagram_among_joined_segments(at: int) -> None:
    net = Segment(version=6)
    sender, receiver = connected(net, net.pod(0, 2), net.pod(1, 2), "10.2.2.2")
    transfer(net, sender, receiver, bytes(50_000))
    sender.send(bytes(5 * 1370))
    net.kernels[0].handle_timer()
    (item,) = net.kernels[0].root.device("eth0").take_egress()
    batch = bytearray(item.payload)
    batch[3 * item.segment_size + at] ^= 1
    net.kernels[1].root.device("eth0").receive_carrier(bytes(batch), item.segment_size)
    assert len(receiver.read()) == 3 * 1370
    assert net.kernels[1].root.drops[DropReason.BAD_CHECKSUM].packets == 1


def test_a_cached_flow_respects_the_path_mtu() -> None:
    net = Segment(version=6)
    a, b = net.pod(0, 2), net.pod(1, 2)
    net.kernels[1].root.link_set("cni0", mtu=1300)
    there, dst = b.sockets.udp_bind(V6, 53), net.ip("10.2.2.2")
    arrived = []
    for size in (1350, 10, 10, 10, 10, 1350, 1350):
        src = net.ip("10.2.1.2")
        a.output(ip.build(src, dst, 17, udp.build(src, dst, 5000, 53, bytes(size))))
        net.settle()
        arrived.append(there.receive() is not None)
    assert arrived == [False, *[True] * 6]
    assert net.kernels[0].flows.hits


def test_a_qdisc_on_the_nic_gets_the_segments_of_vxlan_over_ipv6() -> None:
    net = Segment(whole=True, version=6)
    ends = connected(net, net.pod(0, 2), net.pod(1, 2), "10.2.2.2")
    netem = qdisc.Qdisc("netem", 1, ImpairedLink(Impairment(delay_s=0.01), random.Random(1)))
    qdisc.configure(net.kernels[0].root.device("eth0"), netem, frozenset())
    assert transfer(net, *ends, bytes(13700)) == bytes(13700)
    assert (netem.sent.packets, netem.sent.bytes) == (10, 10 * 1514)
    assert net.now >= 0.01
