"""The emulated switch and router at a node's NIC."""

from __future__ import annotations

import random

import pytest

from podwire.agents.node.segment import Segment
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.devices.underlay import PROXY_DELAY_S, Egress, Underlay
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.packet import ICMP, TCP, UDP
from podwire.emulator.net.wire import icmpv4, ipv4, marked_frame, tcp, udp

NODE, NEIGHBOUR, FAR, GATEWAY, API_SERVER = (
    parse_ip(ip)
    for ip in ("10.10.68.222", "10.10.64.7", "10.10.95.205", "10.10.64.1", "10.10.64.101")
)
GATEWAY_MAC, PEER_MAC = b"\x02\0\0\0\0\1", b"\x02\0\0\0\0\2"


class NodeOnSegment:
    """One node, its gateway, a neighbour and a node of another subnet."""

    def __init__(self) -> None:
        self.now = 0.0
        self.kernel = Kernel("kube-0", clock=lambda: self.now, rng=random.Random(1))
        self.boundary = Kernel("outside", clock=lambda: 0.0, rng=random.Random(2))
        self.eth0 = self._nic(self.kernel, NODE, None)
        beyond = self._nic(self.boundary, GATEWAY, GATEWAY_MAC)
        self.eth0.machine_ip = NODE
        self.eth0.table.subnet = Prefix.of(NODE, 20)
        self.kernel.root.route_replace(Route(Prefix(0, 0), dev="eth0", gateway=GATEWAY))
        self.segment = Segment(self.eth0, beyond)
        for ip in (GATEWAY, API_SERVER):
            self.segment.add_local(ip)
        self.segment.peer_set(NEIGHBOUR, PEER_MAC)
        self.segment.peer_set(FAR, b"\x02\0\0\0\0\3")
        for ip, mac in ((GATEWAY, GATEWAY_MAC), (NEIGHBOUR, PEER_MAC)):
            self.kernel.root.neigh_replace("eth0", ip, mac)
        self.boundary.root.neigh_replace("eth0", NODE, self.eth0.mac)

    def _nic(self, kernel: Kernel, ip: int, mac: bytes | None) -> Underlay:
        kernel.root.link_add("eth0", "underlay", **({} if mac is None else {"mac": mac}))
        kernel.root.addr_add("eth0", ip, 20)
        kernel.root.link_set("eth0", up=True)
        device = kernel.root.device("eth0")
        assert isinstance(device, Underlay)
        return device

    def send(self, dst: int, *, port: int = 9, ttl: int = 64, payload: bytes = b"hello") -> None:
        segment = udp.Udp(5353, port, payload).emit(NODE, dst)
        self.kernel.root.output(ipv4.build(NODE, dst, UDP, segment, ttl=ttl))

    def leaves(self) -> list[Egress]:
        """Return the packets for the driver's sockets."""
        pending = self.segment.egress
        taken = list(pending)
        pending.clear()
        return taken


def test_a_neighbour_of_the_same_subnet_gets_packets_as_they_are() -> None:
    world = NodeOnSegment()
    world.send(NEIGHBOUR)
    (item,) = world.leaves()
    assert (item.dst_ip, item.kind, item.payload[8]) == (NEIGHBOUR, "carrier", 64)


def test_a_node_of_another_subnet_is_one_hop_behind_the_gateway() -> None:
    world = NodeOnSegment()
    world.send(FAR)
    (item,) = world.leaves()
    assert (item.dst_ip, item.kind, item.payload[8]) == (FAR, "carrier", 63)
    assert ipv4.validate(item.payload) == item.payload


def test_vxlan_behind_the_gateway_stays_vxlan() -> None:
    world = NodeOnSegment()
    world.send(FAR, port=8472, payload=b"v" * 60)
    (item,) = world.leaves()
    assert item == Egress(FAR, "vxlan", b"v" * 60, 0, 5353)


@pytest.mark.parametrize("fragment", [ipv4.MF, 3])
def test_a_fragment_behind_the_gateway_is_a_packet_whatever_its_first_bytes(fragment: int) -> None:
    world = NodeOnSegment()
    datagram = udp.Udp(5353, 8472, b"v" * 56).emit(NODE, FAR)
    whole = ipv4.build(NODE, FAR, UDP, datagram, frag=fragment)
    world.eth0.egress.append(Egress(GATEWAY, "carrier", whole, 0))
    (item,) = world.leaves()
    assert (item.dst_ip, item.kind) == (FAR, "carrier")
    assert item.payload[ipv4.HEADER_LEN :] == datagram


def test_every_packet_of_a_batch_is_forwarded() -> None:
    world = NodeOnSegment()
    world.send(FAR)
    (one,) = world.segment.egress
    whole = ipv4.build(NODE, FAR, UDP, udp.Udp(1, 2, b"x").emit(NODE, FAR))
    world.eth0.egress[:] = [Egress(GATEWAY, "carrier", whole * 3, len(whole))]
    (item,) = world.leaves()
    assert item.segment_size == len(whole)
    pieces = [item.payload[at : at + len(whole)] for at in range(0, len(item.payload), len(whole))]
    assert [ipv4.validate(piece)[8] for piece in pieces] == [63, 63, 63]
    assert one.dst_ip == FAR


@pytest.mark.parametrize("dst", ["10.10.95.1", "8.8.8.8"])
def test_packets_for_no_node_are_delivered_to_the_gateway(dst: str) -> None:
    world = NodeOnSegment()
    world.send(parse_ip(dst))
    assert world.leaves() == []


def test_the_gateway_answers_packets_whose_ttl_expires() -> None:
    world = NodeOnSegment()
    world.boundary.root.sysctl["net.ipv4.ip_forward"] = 1
    world.boundary.root.link_add("wan", "dummy")
    world.boundary.root.link_set("wan", up=True)
    world.boundary.root.route_replace(Route(Prefix.parse("10.10.64.0/19"), dev="wan"))
    world.send(FAR, ttl=1)
    assert world.leaves() == []
    device = world.boundary.root.device("eth0")
    assert isinstance(device, Underlay)
    (answer,) = device.egress
    time_exceeded = 11
    assert answer.payload[20] == time_exceeded
    assert answer.payload[12:16] == GATEWAY.to_bytes(4, "big")


def test_a_removed_node_is_no_longer_reached() -> None:
    world = NodeOnSegment()
    world.segment.peer_del(FAR)
    world.send(FAR)
    assert world.leaves() == []


def test_a_server_on_a_node_has_only_its_own_port_there() -> None:
    world = NodeOnSegment()
    world.segment.add_server(NEIGHBOUR, 6443, PEER_MAC)
    syn = tcp.Tcp(40000, 6443, 1, 0, tcp.SYN, 1000).emit(NODE, NEIGHBOUR)
    world.kernel.root.output(ipv4.build(NODE, NEIGHBOUR, TCP, syn))
    assert world.leaves() == []
    world.send(NEIGHBOUR, port=6443)
    syn = tcp.Tcp(40000, 22, 1, 0, tcp.SYN, 1000).emit(NODE, NEIGHBOUR)
    world.kernel.root.output(ipv4.build(NODE, NEIGHBOUR, TCP, syn))
    assert [(item.dst_ip, item.payload[9]) for item in world.leaves()] == [
        (NEIGHBOUR, UDP),
        (NEIGHBOUR, TCP),
    ]


@pytest.mark.parametrize(
    ("kind", "proto", "port", "length", "is_for_server"),
    [
        (icmpv4.UNREACHABLE, TCP, 6443, 28, True),
        (icmpv4.UNREACHABLE, TCP, 22, 28, False),
        (icmpv4.UNREACHABLE, UDP, 6443, 28, False),
        (icmpv4.UNREACHABLE, TCP, 6443, 21, False),
        (icmpv4.UNREACHABLE, TCP, 6443, 5, False),
        (icmpv4.ECHO_REQUEST, TCP, 6443, 28, False),
    ],
)
def test_a_server_on_a_node_gets_the_icmp_errors_about_its_segments(
    kind: int, proto: int, port: int, length: int, is_for_server: bool
) -> None:
    world = NodeOnSegment()
    world.segment.add_server(NEIGHBOUR, 6443, PEER_MAC)
    segment = tcp.Tcp(port, 40000, 1, 0, tcp.ACK, 1000).emit(NEIGHBOUR, NODE)
    quoted = ipv4.build(NEIGHBOUR, NODE, proto, segment)[:length]
    message = icmpv4.Icmp(kind, icmpv4.FRAG_NEEDED, 1450, quoted).emit()
    world.kernel.root.output(ipv4.build(NODE, NEIGHBOUR, ICMP, message))
    assert len(world.leaves()) == (0 if is_for_server else 1)


def test_a_server_stays_reachable_when_its_machine_is_removed() -> None:
    world = NodeOnSegment()
    world.segment.add_server(NEIGHBOUR, 6443, PEER_MAC)
    world.segment.peer_del(NEIGHBOUR)
    world.send(NEIGHBOUR)
    assert [item.dst_ip for item in world.leaves()] == [NEIGHBOUR]


@pytest.mark.parametrize("peer", ["node", "server", "real VXLAN endpoint"])
def test_the_switch_replies_to_arp_only_for_peers_that_cannot(peer: str) -> None:
    world = NodeOnSegment()
    root = world.kernel.root
    world.eth0.table.all_send_frames = peer != "real VXLAN endpoint"
    if peer == "server":
        world.segment.add_server(NEIGHBOUR, 6443, PEER_MAC)
    root.neigh_del("eth0", NEIGHBOUR)
    world.send(NEIGHBOUR)
    assert [item.dst_ip for item in world.leaves()] == [NEIGHBOUR]
    world.now = PROXY_DELAY_S
    world.kernel.handle_timer()
    assert root.neigh.resolved(world.eth0, NEIGHBOUR) == (None if peer == "node" else PEER_MAC)


def test_the_gateway_replies_to_arp_and_routes_after_a_mac_change() -> None:
    world = NodeOnSegment()
    world.kernel.root.link_set("eth0", mac=b"\x02\0\0\0\0\x09")
    world.send(FAR)
    assert world.leaves() == []
    world.segment.deliver_from_boundary()
    (item,) = world.leaves()
    assert (item.dst_ip, ipv4.validate(item.payload)[8]) == (FAR, 63)


def test_a_broadcast_stays_in_the_subnet() -> None:
    world = NodeOnSegment()
    world.send(parse_ip("10.10.79.255"))
    (item,) = world.leaves()
    assert item.dst_ip == NEIGHBOUR
    assert marked_frame.parse(item.payload)[1].dst == b"\xff" * 6
    assert world.boundary.root.link("eth0").rx_packets == 1


@pytest.mark.parametrize(("sender", "mac"), [(NEIGHBOUR, PEER_MAC), (FAR, GATEWAY_MAC)])
def test_the_source_mac_is_that_of_the_last_hop(sender: int, mac: bytes) -> None:
    world = NodeOnSegment()
    frames: list[bytes] = []
    world.eth0.taps = (lambda frame, outbound: outbound or frames.append(frame),)
    pod = parse_ip("10.2.0.5")
    packet = ipv4.build(pod, NODE, UDP, udp.Udp(1, 2, b"x").emit(pod, NODE))
    world.segment.receive_carrier(packet, 0, sender)
    world.segment.receive_vxlan(sender, 40000, bytes(50), 0)
    assert [frame[:12] for frame in frames] == [world.eth0.mac + mac] * 2


def test_the_gateway_forwards_a_second_address_to_the_node_that_announced_it() -> None:
    world, second = NodeOnSegment(), parse_ip("10.10.95.250")
    nics = {}
    for ip in (FAR, FAR + 1):
        nic = nics[ip] = world._nic(Kernel("far", clock=lambda: 0, rng=random.Random(3)), ip, None)
        nic.table.subnet = Prefix.of(ip, 20)
        nic.peer_set(NODE, world.eth0.mac)
        world.segment.peer_set(ip, nic.mac)

    def receiver_after_frames_of(ip: int) -> int:
        for item in nics[ip].take_egress():
            world.segment.receive_carrier(item.payload, 0, ip)
        world.send(second)
        (item,) = world.leaves()
        return item.dst_ip

    for ip, nic in nics.items():
        nic.ns.addr_add("eth0", second, 20)
        assert receiver_after_frames_of(ip) == ip
    nics[FAR].ns.arp.announce(nics[FAR], second)
    assert receiver_after_frames_of(FAR) == FAR
    assert world.eth0.rx.packets == 0
