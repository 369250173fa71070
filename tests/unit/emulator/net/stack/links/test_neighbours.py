"""ARP and the lifecycle of a neighbour entry."""

from __future__ import annotations

import random

import pytest

from podwire.emulator.net.addr import BROADCAST_MAC, format_ip, parse_ip
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sysctl import NEIGH
from podwire.emulator.net.wire.arp import REPLY, REQUEST, Arp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP
from tests.support.net.joined_kernels import Segment


def state_of(ns, ip: str) -> NeighState | None:
    return {n.ip: n.state for n in ns.neighs()}.get(parse_ip(ip))


def arp_frames(net: Segment, ns, dev: str) -> list[Arp]:
    seen: list[Arp] = []

    def sink(at: float, frame: bytes, out: bool) -> None:
        if frame[12:14] == b"\x08\x06":
            seen.append(Arp.parse(frame[14:]))

    net.kernels[0].capture(ns, dev, sink)
    return seen


def test_a_neighbour_in_use_is_probed_and_stays() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    net.pod(0, 3)
    seen = []
    for _ in range(120):
        net.ping(pod, "10.2.1.3")
        seen.append(state_of(pod, "10.2.1.3"))
        net.advance(1)
    assert seen[0] is NeighState.REACHABLE
    assert NeighState.DELAY in seen
    assert NeighState.FAILED not in seen
    assert NeighState.INCOMPLETE not in seen


def test_an_arp_request_also_reaches_uninvolved_hosts() -> None:
    net = Segment()
    asking, asked, other, watched = (net.pod(0, number) for number in (2, 3, 4, 5))
    seen = arp_frames(net, watched, "eth0")
    before = [pod.link("eth0") for pod in (other, watched)]
    ports = [each for each in net.kernels[0].root.links() if each.master]
    assert net.ping(asking, "10.2.1.3")
    for pod, was in zip((other, watched), before, strict=True):
        now = pod.link("eth0")
        assert (now.rx_packets, now.rx_bytes) == (was.rx_packets + 1, was.rx_bytes + 42)
        assert state_of(pod, "10.2.1.2") is None
    assert [(each.op, each.target_ip) for each in seen] == [(REQUEST, parse_ip("10.2.1.3"))]
    sent = [net.kernels[0].root.link(each.name).tx_packets - each.tx_packets for each in ports]
    assert sorted(sent)[:2] == [1, 1]
    assert state_of(asked, "10.2.1.2") is not None


def test_an_idle_neighbour_goes_stale() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    net.pod(0, 3)
    net.ping(pod, "10.2.1.3")
    net.advance(46)
    assert state_of(pod, "10.2.1.3") is NeighState.STALE


def test_a_neighbour_that_left_fails_after_its_probes() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    other = net.pod(0, 3)
    net.ping(pod, "10.2.1.3")
    other.link_set("eth0", up=False)
    for _ in range(70):
        sock = pod.sockets.ping_open()
        sock.send(parse_ip("10.2.1.3"), 1, b"")
        net.advance(1)
        sock.close()
        if state_of(pod, "10.2.1.3") is NeighState.FAILED:
            break
    assert state_of(pod, "10.2.1.3") is NeighState.FAILED


def test_arp_requests_are_sent_three_times_once_a_second() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    asked = arp_frames(net, pod, "eth0")
    sock = pod.sockets.ping_open()
    sock.send(parse_ip("10.2.1.99"), 1, b"")
    for expected in (1, 2, 3, 3):
        net.settle()
        assert len(asked) == expected
        net.advance(1)
    assert {(a.op, a.sender_ip, a.target_ip) for a in asked} == {
        (1, parse_ip("10.2.1.2"), parse_ip("10.2.1.99"))
    }


def test_the_arp_queue_is_limited_and_drops_the_oldest_packet() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    sock = pod.sockets.ping_open()
    for seq in range(NEIGH["unres_qlen"] + 5):
        sock.send(parse_ip("10.2.1.99"), seq, b"")
    assert pod.drops[DropReason.NEIGH_QUEUE_FULL].packets == 5
    net.advance(4)
    assert pod.drops[DropReason.NEIGH_FAILED].packets == NEIGH["unres_qlen"]


def test_arp_does_not_change_a_permanent_neighbour() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    net.pod(0, 3)
    pod.neigh_replace("eth0", parse_ip("10.2.1.3"), b"\x02wrong")
    assert net.ping(pod, "10.2.1.3") is None
    assert state_of(pod, "10.2.1.3") is NeighState.PERMANENT
    pod.neigh_del("eth0", parse_ip("10.2.1.3"))
    assert net.ping(pod, "10.2.1.3").icmp_type == 0


def test_proxy_arp_replies_for_addresses_behind_other_interfaces() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    net.pod(1, 2)
    pod.addr_del("eth0", parse_ip("10.2.1.2"), 24)
    pod.addr_add("eth0", parse_ip("10.2.1.2"), 8)
    assert net.ping(pod, "10.2.2.2").icmp_type == 3
    net.kernels[0].root.sysctl["net.ipv4.conf.cni0.proxy_arp"] = 1
    assert net.ping(pod, "10.2.2.2").ttl == 62


def test_an_unsolicited_arp_reply_does_not_confirm_a_neighbour() -> None:
    net = Segment()
    pod, other = net.pod(0, 2), net.pod(0, 3)
    net.ping(pod, "10.2.1.3")
    assert state_of(pod, "10.2.1.3") is NeighState.REACHABLE
    dev, moved = other.device("eth0"), b"\x02\0\0\0\0\x63"
    ip = parse_ip("10.2.1.3")
    news = Arp(REPLY, moved, ip, moved, ip).emit()
    dev.transmit(Skb(BROADCAST_MAC, moved, ETHERTYPE_ARP, news))
    net.settle()
    (entry,) = [n for n in pod.neighs() if n.ip == ip]
    assert (entry.mac, entry.state) == (moved, NeighState.STALE)


def test_a_device_that_goes_down_loses_its_neighbours() -> None:
    net = Segment()
    pod = net.pod(0, 2)
    net.pod(0, 3)
    net.ping(pod, "10.2.1.3")
    pod.neigh_replace("eth0", parse_ip("10.2.1.4"), b"\2\0\0\0\0\4")
    pod.link_set("eth0", up=False)
    assert pod.neighs() == ()


@pytest.mark.parametrize("direction", ["there", "back"])
def test_arp_fails_across_a_link_fault(direction: str) -> None:
    net = Segment()
    root, other = net.kernels[0].root, net.node_ip(1)
    address = format_ip(other)
    assert net.ping(root, address).icmp_type == 0
    sender, receiver = (0, 1) if direction == "there" else (1, 0)
    nic = net.kernels[sender].root.device("eth0")
    cut = {net.node_ip(receiver): (Impairment(100, "node-0 ↔ node-1 is cut"),)}
    nic.impairments = LinkImpairments(lambda ip: cut.get(ip, ()), random.Random(0))
    net.kernels[1].root.neigh_replace("eth0", net.node_ip(0), root.link("eth0").mac)
    root.neigh_del("eth0", other)
    answer = net.ping(root, address)
    # Host unreachable, from the node itself.
    assert (answer.icmp_type, answer.code, answer.source) == (3, 1, net.node_ip(0))
    assert state_of(root, address) is NeighState.FAILED
    assert nic.ns.drops[DropReason.LINK_BROKEN].packets >= 3
    nic.impairments = None
    assert net.ping(root, address).icmp_type == 0


def test_a_bridge_delivers_an_announcement_only_to_the_pods_that_know_the_address() -> None:
    net = Segment(1)
    sender, acquainted, stranger = (net.pod(0, host) for host in (2, 3, 4))
    ip, nic = net.subnet(0).host(2), sender.device("eth0")
    acquainted.neigh.update(
        acquainted.device("eth0"), ip, b"\x02\0\0\0\0\x99", create=True, override=True
    )
    received = stranger.device("eth0").rx.packets
    announcement = Arp(REQUEST, nic.mac, ip, nic.mac, ip)
    frame = Skb(BROADCAST_MAC, nic.mac, ETHERTYPE_ARP, announcement.emit())
    assert stranger.arp.ignores(stranger.device("eth0"), frame)

    sender.arp.send(nic, BROADCAST_MAC, announcement)
    net.settle()
    assert {n.ip: n.mac for n in acquainted.neighs()}[ip] == nic.mac
    assert stranger.device("eth0").rx.packets == received + 1
