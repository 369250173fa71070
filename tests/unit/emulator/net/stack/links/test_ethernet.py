"""Ethernet between machines: frames, switching, and the receiver's MTU, state and MAC address."""

from __future__ import annotations

import pytest

from podwire.emulator.net.addr import BROADCAST_MAC, Prefix, format_ip, parse_ip
from podwire.emulator.net.stack.devices import switch_table
from podwire.emulator.net.stack.devices.underlay import GsoPacket
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.packet import TCP, DropReason
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import ethernet, ipv4, marked_frame, tcp, vxlan
from tests.support.net.joined_kernels import Segment

VIP = parse_ip("172.17.4.250")
NEW_MAC = b"\x02\0\0\0\0\x99"


class Lan(Segment):
    def __init__(self, nodes: int = 3) -> None:
        super().__init__(nodes)
        self.roots = [kernel.root for kernel in self.kernels]
        self.nics = [root.device("eth0") for root in self.roots]

    def reaches(self, number: int, ip: int, **options: object) -> bool:
        answer = self.ping(self.roots[number], format_ip(ip), **options)
        return answer is not None and answer.icmp_type == 0

    def mac_at(self, number: int, ip: int) -> bytes | None:
        return self.roots[number].neigh.resolved(self.nics[number], ip)

    def received(self) -> list[int]:
        return [nic.rx.packets for nic in self.nics]


def test_only_its_owner_gets_the_request_for_a_machine_and_learns_the_sender() -> None:
    lan = Lan()
    lan.roots[1].sysctl["net.ipv4.icmp_echo_ignore_all"] = 1
    assert not lan.reaches(0, lan.node_ip(1))
    assert lan.received() == [1, 2, 0]
    assert lan.mac_at(1, lan.node_ip(0)) == lan.nics[0].mac


def test_requests_for_a_removed_machine_are_not_flooded() -> None:
    lan = Lan()
    lan.nics[0].peer_del(lan.node_ip(1))
    assert not lan.reaches(0, lan.node_ip(1))
    assert lan.received() == [0, 0, 0]


def test_a_new_peer_is_asked_again_immediately() -> None:
    lan = Lan()
    lan.nics[0].peer_del(lan.node_ip(1))
    sock = lan.roots[0].sockets.ping_open()
    sock.send(lan.node_ip(1), 1, b"")
    lan.settle()
    lan.nics[0].peer_set(lan.node_ip(1), lan.nics[1].mac)
    lan.settle()
    assert sock.receive().icmp_type == 0


def test_gratuitous_arp_moves_a_second_address() -> None:
    lan = Lan()
    lan.roots[1].addr_add("eth0", VIP, 24)
    assert lan.reaches(0, VIP)
    lan.roots[1].addr_del("eth0", VIP, 24)
    lan.roots[2].addr_add("eth0", VIP, 24)
    assert lan.mac_at(0, VIP) == lan.nics[1].mac
    lan.roots[2].arp.announce(lan.nics[2], VIP)
    lan.settle()
    assert lan.mac_at(0, VIP) == lan.nics[2].mac
    assert lan.reaches(0, VIP)


def test_a_program_answers_for_an_address_that_is_on_no_interface() -> None:
    lan = Lan()
    lan.roots[1].arp.answer_for(lan.nics[1], VIP)
    lan.reaches(0, VIP)
    assert lan.mac_at(0, VIP) == lan.nics[1].mac
    lan.roots[1].arp.stop_answering(VIP)
    lan.roots[0].neigh_del("eth0", VIP)
    lan.reaches(0, VIP)
    assert lan.mac_at(0, VIP) is None


def test_the_first_reply_for_a_duplicate_address_wins() -> None:
    lan = Lan()
    for number in (1, 2):
        lan.roots[number].addr_add("eth0", VIP, 24)
    assert lan.reaches(0, VIP)
    assert lan.mac_at(0, VIP) == lan.nics[1].mac


def test_a_machine_takes_over_the_address_of_one_that_is_down() -> None:
    lan = Lan()
    lan.down.add(1)
    lan.roots[2].addr_add("eth0", lan.node_ip(1), 24)
    lan.settle()
    assert lan.reaches(0, lan.node_ip(1))
    assert lan.mac_at(0, lan.node_ip(1)) == lan.nics[2].mac


def test_a_nic_that_is_down_does_not_answer() -> None:
    lan = Lan()
    lan.roots[1].link_set("eth0", up=False)
    assert not lan.reaches(0, lan.node_ip(1))
    assert [each.state for each in lan.roots[0].neighs() if each.dev == "eth0"] == [
        NeighState.FAILED
    ]
    assert lan.received() == [0, 0, 0]


def test_a_changed_mac_address_is_checked_and_then_learned() -> None:
    lan = Lan()
    one, other = lan.pod(0, 2), lan.pod(1, 2)
    assert lan.ping(one, "10.2.2.2").icmp_type == 0
    lan.roots[1].link_set("eth0", mac=NEW_MAC)
    assert not lan.reaches(0, lan.node_ip(1))
    assert lan.roots[1].drops[DropReason.NOT_FOR_US].packets == 1
    lan.advance(60)
    assert lan.ping(other, "10.2.1.2").icmp_type == 0
    assert lan.mac_at(0, lan.node_ip(1)) == NEW_MAC
    assert lan.reaches(0, lan.node_ip(1))
    assert lan.received()[2] == 0


@pytest.mark.parametrize("dst", [NEW_MAC, BROADCAST_MAC, b"\x33\x33\0\0\0\1"])
def test_frames_of_any_type_for_an_unknown_address_are_flooded(dst: bytes) -> None:
    lan = Lan()
    frames: list[bytes] = []
    lan.nics[2].taps = (lambda frame, outbound: frames.append(frame),)
    skb = Skb(dst, lan.nics[0].mac, 0x86DD, b"payload")
    lan.nics[0].transmit(skb)
    lan.settle()
    assert lan.received() == [0, 1, 1]
    assert frames == [skb.frame()]


@pytest.mark.parametrize("dst", ["172.17.4.255", "255.255.255.255", "224.0.0.1"])
def test_udp_broadcasts_reach_every_machine(dst: str) -> None:
    lan = Lan()
    gateway = parse_ip("172.17.4.1")
    lan.roots[0].route_add(Route(Prefix(0, 0), gateway=gateway, dev="eth0"))
    sockets = [root.sockets.udp_bind(0, 5000) for root in lan.roots]
    for _ in range(3):  # later datagrams could take the flow cache
        sockets[0].send(b"hello", Endpoint(parse_ip(dst), 5000))
        lan.settle()
        assert [sock.receive().data for sock in sockets] == [b"hello"] * 3


def test_storm_control_limits_flooding() -> None:
    lan = Lan()
    for _ in range(switch_table.MAX_FLOODED_PER_S):
        lan.nics[0].transmit(Skb(BROADCAST_MAC, lan.nics[0].mac, 0x86DD, b""))
    lan.advance(1)
    assert sum(lan.received()) == switch_table.MAX_FLOODED_PER_S
    assert lan.nics[0].transmit(Skb(BROADCAST_MAC, lan.nics[0].mac, 0x86DD, b"")) is None


def test_learned_addresses_are_bounded_and_expire() -> None:
    table = switch_table.SwitchTable()
    table.add(1, NEW_MAC)
    macs = [number.to_bytes(6, "big") for number in range(switch_table.MAX_ENTRIES + 1)]
    for mac in macs:
        table.learn(mac, 1, 0.0)
    assert [table.port_of(mac, 0.0) for mac in macs[:2]] == [None, 1]
    assert table.port_of(macs[1], switch_table.AGEING_S) is None


@pytest.mark.parametrize("pods", [False, True])
def test_the_receivers_mtu_applies_to_cached_flows(pods: bool) -> None:
    lan = Lan(2)
    one, other = (lan.pod(0, 2), lan.pod(1, 2)) if pods else lan.roots
    to = Endpoint(parse_ip("10.2.2.2") if pods else lan.node_ip(1), 5000)
    largest = 1400 - 28 - 50 * pods
    lan.roots[1].link_set("eth0", mtu=1400)
    sender, receiver = one.sockets.udp_bind(0, 0), other.sockets.udp_bind(0, 5000)
    for size in (*[largest] * 6, largest + 1, largest):
        sender.send(bytes(size), to)
        lan.settle()
        assert (receiver.receive() is not None) == (size == largest)
    assert lan.kernels[1].flows.hits
    assert (lan.nics[1].rx_dropped, lan.roots[1].drops[DropReason.TOO_BIG].packets) == (1, 1)


@pytest.mark.parametrize("kind", ["carrier", "vxlan"])
@pytest.mark.parametrize("excess", [0, 1])
def test_the_receivers_mtu_applies_to_the_segments_of_a_gso_packet(kind: str, excess: int) -> None:
    lan = Lan(2)
    src, dst = lan.node_ip(0), lan.node_ip(1)
    segment = tcp.Tcp(1, 2, 1, 1, tcp.ACK, 1000, payload=bytes(2100)).emit(src, dst)
    data = ipv4.build(src, dst, TCP, segment, frag=ipv4.DF)
    if kind == "vxlan":
        data = vxlan.Vxlan(1, ethernet.Frame(NEW_MAC, NEW_MAC, 0x800, data).emit()).emit()
    lan.roots[1].link_set("eth0", mtu=1040 + 50 * (kind == "vxlan") - excess)
    lan.nics[1].receive_gso(src, GsoPacket(dst, kind, data, 1000, 40000))
    assert (lan.nics[1].rx.packets, lan.nics[1].rx_dropped) == (1, 2 * excess)


def test_a_corrupt_frame_is_dropped() -> None:
    lan = Lan(2)
    frame = ethernet.Frame(BROADCAST_MAC, NEW_MAC, 0x86DD, b"payload").emit()
    datagram = marked_frame.emit(lan.node_ip(0), frame)
    for damaged in (datagram.replace(b"payload", b"paylaod"), datagram[:9]):
        lan.nics[1].receive_carrier(damaged, 0)
    assert lan.roots[1].drops[DropReason.BAD_CHECKSUM].packets == 2
    assert lan.received() == [0, 0]


def test_tcp_traffic_keeps_neighbours_reachable_without_arp() -> None:
    lan = Lan(2)
    listener = lan.roots[1].sockets.tcp_listen(0, 179)
    client = lan.roots[0].sockets.tcp_connect(Endpoint(lan.node_ip(1), 179))
    lan.settle()
    assert listener.accept() is not None
    types: list[int] = []
    lan.nics[0].taps = (lambda frame, outbound: types.append(ethernet.ethertype(frame)),)
    for _ in range(5):
        client.send(b"keepalive")
        lan.advance(60)
    assert set(types) == {ethernet.ETHERTYPE_IPV4}


def test_a_peer_regains_its_address_that_was_learned_on_another_port() -> None:
    table, moved = switch_table.SwitchTable(), bytes.fromhex("020000000002")
    table.add(1, bytes.fromhex("020000000001"))
    table.learn(moved, 1, 0.0)
    table.add(2, moved)
    assert (table.port_of(moved, 1.0), table.owner_of(moved)) == (2, 2)
