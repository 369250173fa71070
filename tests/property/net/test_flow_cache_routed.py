"""Tunnels through a router: the flow caches of all three machines change nothing but speed."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.underlay import GsoPacket
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.topology import mac_of
from podwire.emulator.net.wire import ipv4, tcp, udp
from tests.support.effort import examples

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Drop, Packet

A, NEAR, FAR, B = map(parse_ip, ("10.0.1.2", "10.0.1.1", "10.0.2.1", "10.0.2.2"))
HERE, THERE = parse_ip("192.168.0.1"), parse_ip("192.168.0.2")
MSS = 1000


class RoutedTunnel:
    """A tunnel from ``a`` to ``b``; the link from the router to ``b`` has this ``mtu``."""

    def __init__(self, tunnel: str, mtu: int, *, cached: bool) -> None:
        self.kernels = [Kernel(n, clock=lambda: 0.0, rng=random.Random(1)) for n in "arb"]
        a, router, b = (kernel.root for kernel in self.kernels)
        self.nics = {}
        for ns, name, ip, peer in (
            (a, "eth0", A, NEAR),
            (router, "eth0", NEAR, A),
            (router, "eth1", FAR, B),
            (b, "eth0", B, FAR),
        ):
            ns.link_add(name, "underlay", mac=mac_of(ip), mtu=mtu if ip == FAR else 1500)
            ns.addr_add(name, ip, 24)
            ns.link_set(name, up=True)
            ns.neigh_replace(name, peer, mac_of(peer))
            nic = self.nics[ip] = ns.device(name)
            nic.peer_set(peer, mac_of(peer))
            nic.takes_gso = lambda ip: True
        for ns, own, gateway, remote, inner, other in (
            (a, A, NEAR, B, HERE, THERE),
            (b, B, FAR, A, THERE, HERE),
        ):
            ns.route_replace(Route(Prefix(0, 0), gateway=gateway))
            if tunnel == "vxlan":
                options = {"vni": 1, "local": own, "port": 8472, "srcport": (40000, 40003)}
                ns.link_add("tun", "vxlan", mac=mac_of(inner), learning=False, **options)
                ns.fdb_replace("tun", mac_of(other), remote)
            else:
                ns.link_add("tun", "ipip", local=own, remote=remote)
            ns.addr_add("tun", inner, 24)
            ns.link_set("tun", up=True)
            if tunnel == "vxlan":
                ns.neigh_replace("tun", other, mac_of(other))
        self.a, b.delivery = a, self
        self.wire: list[bytes] = []
        self.delivered: list[bytes] = []
        for kernel in () if cached else self.kernels:
            kernel.trace_arm(TraceFilter.udp(b"nothing holds this"))

    def deliver(self, packet: Packet) -> Drop | None:
        size = packet.gso_size
        self.delivered += gso.segments(packet.data, size) if size else [packet.data]
        return None

    def send(self, data: bytes, gso_size: int, *, is_segmented: bool) -> None:
        self.a.output(data, gso_size=gso_size)
        for ip in (A, FAR):
            for item in self.nics[ip].take_egress():
                batch = item.segmented() if isinstance(item, GsoPacket) else item
                size = batch.segment_size or len(batch.payload)
                self.wire += [
                    batch.payload[at : at + size] for at in range(0, len(batch.payload), size)
                ]
                receiver = self.nics[item.dst_ip]
                if isinstance(item, GsoPacket) and not is_segmented:
                    receiver.receive_gso(ip, item)
                else:
                    receiver.receive_carrier(batch.payload, batch.segment_size, ip)
        self.nics[NEAR].take_egress()


def packet(number: int, is_tcp: bool, port: int, size: int) -> tuple[bytes, int]:
    if not is_tcp:
        body = udp.Udp(port, 53, bytes(size % 1400)).emit(HERE, THERE)
        return ipv4.build(HERE, THERE, 17, body, ident=number), 0
    body = tcp.Tcp(port, 80, number << 16, 7, tcp.ACK, 100, bytes(size)).emit(HERE, THERE)
    data = ipv4.build(HERE, THERE, 6, body, ident=number << 4, frag=ipv4.DF)
    return data, MSS if size > MSS else 0


sizes = st.sampled_from([0, 37, MSS, 3 * MSS, 3 * MSS + 1])
steps = st.lists(
    st.tuples(st.booleans(), st.integers(5000, 5002), sizes, st.booleans()), min_size=4
)


@settings(max_examples=examples(30))
@example("ipip", 1500, [*[(False, 5000, 0, False)] * 3, (True, 5000, 3 * MSS, False)])
@given(st.sampled_from(["vxlan", "ipip"]), st.sampled_from([1500, 900]), steps)
def test_the_same_bytes_arrive(tunnel: str, mtu: int, sent: list) -> None:
    fast, slow = (RoutedTunnel(tunnel, mtu, cached=cached) for cached in (True, False))
    # A traced kernel receives segments.  As in Linux, an unsegmented packet with DF that is too big
    # is dropped with its short last segment, so these can be compared only as segments.
    is_too_big = tunnel == "ipip" and mtu < MSS
    for number, (is_tcp, port, size, is_segmented) in enumerate(sent * 3):
        for world in (fast, slow):
            world.send(*packet(number, is_tcp, port, size), is_segmented=is_segmented or is_too_big)
    assert fast.wire == slow.wire
    assert fast.delivered == slow.delivered


@pytest.mark.parametrize("is_segmented", [False, True])
@pytest.mark.parametrize("tunnel", ["vxlan", "ipip"])
def test_all_machines_use_their_cache(tunnel: str, is_segmented: bool) -> None:
    world = RoutedTunnel(tunnel, 1500, cached=True)
    for number in range(10):
        world.send(*packet(number, True, 5000, 3 * MSS), is_segmented=is_segmented)
    assert len(world.delivered) == 30
    assert all(kernel.flows.hits >= 8 for kernel in world.kernels)


def test_a_router_fragments_the_segments_of_vxlan() -> None:
    world = RoutedTunnel("vxlan", 900, cached=True)
    data, size = packet(0, True, 5000, 3 * MSS)
    world.send(data, size, is_segmented=False)
    assert world.delivered == gso.segments(data, size)
    assert all(len(each) <= 900 for each in world.wire[3:])
