"""Passing GSO packets between nodes without segmenting them changes nothing but speed."""

from __future__ import annotations

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.devices.underlay import GsoPacket
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.wire import ip
from podwire.emulator.net.wire.checksum import checksum
from tests.support.effort import examples
from tests.support.net.joined_kernels import Segment
from tests.support.net.tcp_transfers import connected, transfer

# The tunnel, and the IP versions inside and outside it.
WAYS = ("vxlan", "ipip", "direct", "vxlan 6 6", "vxlan 6 4", "vxlan 4 6", "direct 6 6")
SERVICE = """*nat
-A PREROUTING -d 10.3.0.1/32 -j DNAT --to-destination 10.2.2.2
-A POSTROUTING -d 10.2.2.2/32 -j MASQUERADE
COMMIT
"""
FILTER = "*filter\n-A FORWARD -m conntrack --ctstate ESTABLISHED -j {}\nCOMMIT\n"
DATA = random.Random(1).randbytes(200_000)


class PodConnection:
    """A connection between pods of two nodes."""

    def __init__(self, way: str, *, whole: bool, service: bool = False) -> None:
        way, version, outer = (*way.split(), 4, 4)[:3]
        self.net = net = Segment(whole=whole, version=int(version), outer=int(outer))
        self.headers = 60 if net.version == 6 else 40
        self.overhead = {"vxlan": 1500 - net.pod_mtu, "ipip": 20, "direct": 0}[way]
        self.pods = net.pod(0, 2), net.pod(1, 2)
        for number, kernel in enumerate(net.kernels):
            root, far, there = kernel.root, net.node_address(1 - number), net.subnet(1 - number)
            if way == "ipip":
                root.link_add("tunl0", "ipip")
                root.link_set("tunl0", up=True)
                root.addr_add("tunl0", net.subnet(number).host(99), 32)
                root.route_replace(Route(there, "tunl0", gateway=far, onlink=True))
            elif way == "direct":
                root.route_replace(Route(there, "eth0", gateway=far))
        if service:
            net.restore(net.kernels[0].root, SERVICE)
        self.ends = connected(net, *self.pods, "10.3.0.1" if service else "10.2.2.2")

    def captured(self, node: int, device: str) -> list[bytes]:
        frames: list[bytes] = []
        kernel = self.net.kernels[node]
        kernel.capture(kernel.root, device, lambda at, frame, out: frames.append(frame))
        return frames


STEPS = st.one_of(
    st.tuples(st.sampled_from(["there", "back"]), st.integers(1, len(DATA))),
    st.tuples(st.sampled_from(["ACCEPT", "DROP", "hole", "no hole"]), st.integers(0, 1)),
)


def play(world: PodConnection, steps: list[tuple[str, int]]) -> list[object]:
    """What has arrived after each step, and whether rules and routes have counted something."""
    net, seen = world.net, []
    got = [b"", b""]
    hole = Route(net.prefix("10.2.2.2/32"), type=RouteType.BLACKHOLE)
    for what, number in steps:
        if what in ("there", "back"):
            world.ends[what == "back"].send(DATA[:number])
        elif what == "hole":
            net.kernels[number].root.route_replace(hole)
        elif what == "no hole":
            net.kernels[number].root.route_replace(hole)
            net.kernels[number].root.route_del(hole)
        else:
            net.restore(net.kernels[number].root, FILTER.format(what))
        # Long enough for what is sent again after the longest rest of a few steps.
        for _ in range(20):
            net.advance(0.5 * 2 ** min(len(seen), 2))
            got = [before + end.read() for before, end in zip(got, world.ends, strict=True)]
        seen.append((*got, [set(kernel.root.drops) for kernel in net.kernels]))
    return seen


@settings(max_examples=examples(40), deadline=None)
@given(st.sampled_from(WAYS), st.booleans(), st.lists(STEPS, max_size=5))
def test_the_same_arrives_while_rules_and_routes_change(way: str, service: bool, steps) -> None:
    whole, cut = (PodConnection(way, whole=whole, service=service) for whole in (True, False))
    assert play(whole, steps) == play(cut, steps)
    assert cut.net.wholes == 0


@pytest.mark.parametrize("way", WAYS)
def test_they_are_cached_and_each_byte_is_counted(way: str) -> None:
    world = PodConnection(way, whole=True)
    net, pod = world.net, world.pods[1]
    transfer(net, *world.ends, DATA)
    before, misses = pod.link("eth0"), net.kernels[1].flows.misses
    assert transfer(net, *world.ends, DATA) == DATA
    after = pod.link("eth0")
    packets = after.rx_packets - before.rx_packets
    assert 3 < packets < net.wholes < 20
    assert after.rx_bytes - before.rx_bytes == len(DATA) + packets * (14 + world.headers)
    assert net.kernels[1].flows.misses == misses


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("node", "device"), [(0, "eth0"), (1, "eth0"), (1, "veth2")])
def test_captures_keep_the_mtu_and_the_checksums(way: str, node: int, device: str) -> None:
    world = PodConnection(way, whole=True)
    data = DATA[:70_000]  # more than one GSO packet
    frames = world.captured(node, device)
    assert transfer(world.net, *world.ends, data) == data
    assert world.net.wholes > 0
    outer = world.overhead if device == "eth0" else 0
    packets = [frame[14 + outer :] for frame in frames if len(frame) > 200]
    assert max(map(len, frames)) <= 1514
    assert sum(len(packet) - world.headers for packet in packets) > len(data) - 2000
    for packet in packets:
        at, _, _, _, src, dst = ip.fields(packet)
        assert ip.validate(packet) == packet
        assert checksum(packet[at:], src + dst + 6 + len(packet) - at) == 0


@pytest.mark.parametrize("way", WAYS)
def test_gso_is_not_used_while_a_fault_corrupts_packets(way: str) -> None:
    world = PodConnection(way, whole=True)
    net = world.net
    fault = Impairment(corrupt=10)
    net.kernels[0].root.device("eth0").impairments = LinkImpairments(
        lambda _: (fault,), random.Random(1)
    )
    world.ends[0].send(DATA)
    got = b""
    for _ in range(100):
        net.advance(1.0)
        got += world.ends[1].read()
    assert got == DATA
    assert net.wholes == 0
    # VXLAN over IPv6 has a checksum, which the node verifies.
    dropper = net.kernels[1].root if world.overhead == 70 else world.pods[1]
    assert DropReason.BAD_CHECKSUM in dropper.drops


@pytest.mark.parametrize("way", ["vxlan", "vxlan 6 6"])
def test_a_smaller_mtu_behind_the_receiver_is_found(way: str) -> None:
    world = PodConnection(way, whole=True)
    transfer(world.net, *world.ends, DATA)
    world.net.kernels[1].root.link_set("cni0", mtu=1300)
    assert transfer(world.net, *world.ends, DATA) == DATA
    assert DropReason.TOO_BIG in world.net.kernels[1].root.drops


@settings(max_examples=examples(200), deadline=None)
@given(
    st.sampled_from(WAYS),
    st.lists(st.tuples(st.integers(0, 130), st.integers(0, 255)), max_size=3),
    st.sampled_from([0, 1, 30, 50, 2000, 70000]),
    st.sampled_from([0, 1, 48, 1410, 65535]),
)
def test_a_damaged_one_raises_nothing(way: str, changes, length: int, gso_size: int) -> None:
    world = PodConnection(way, whole=True)
    world.ends[0].send(DATA[:5000])
    world.net.kernels[0].handle_timer()
    item = world.net.kernels[0].root.device("eth0").take_egress()[0]
    assert isinstance(item, GsoPacket)
    payload = bytearray(item.payload)
    for at, value in changes:
        payload[at] = value
    damaged = item._replace(payload=bytes(payload[:length]), gso_size=gso_size)
    world.net.kernels[1].root.device("eth0").receive_gso(parse_ip("172.17.4.201"), damaged)
    if length < len(payload) or not 48 <= gso_size < 5000:
        assert DropReason.BAD_HEADER in world.net.kernels[1].root.drops
