"""The flow cache changes nothing but speed: two equal worlds, one of which never uses it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.net.stack.ip.family import FAMILIES
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.wire import icmpv4, ip, ipv4, ipv6, tcp, udp, vxlan
from podwire.emulator.net.wire.ethernet import Frame
from tests.support.effort import examples
from tests.support.net.joined_kernels import Segment
from tests.support.net.translate import address

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Drop, Packet

RULES = """*nat
:SVC - [0:0]
-A PREROUTING -d 10.3.0.1/32 -j SVC
-A OUTPUT -d 10.3.0.1/32 -j SVC
-A SVC -p udp -j DNAT --to-destination 10.2.1.2:5353
-A SVC -p tcp -j DNAT --to-destination 10.2.3.2:8080
-A POSTROUTING -s 10.2.2.9/32 -o flannel.1 -j MASQUERADE
COMMIT
*filter
-A FORWARD -m conntrack --ctstate INVALID -j DROP
-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -d 10.2.3.77/32 -j DROP
-A INPUT -p udp --dport 8472 -j ACCEPT
COMMIT
"""


class Sink:
    """A pod's sockets that keep what they get."""

    def __init__(self) -> None:
        self.got: list[bytes] = []

    def deliver(self, packet: Packet) -> Drop | None:
        self.got.append(packet.data)
        return None

    def icmp_echo_reply(self, packet: Packet) -> None:
        self.got.append(packet.data)

    icmp_error = icmp_echo_reply


class VxlanNode:
    """Node 0 of three, with one pod; node 1 sends, node 2 is where forwarded packets go."""

    def __init__(self, version: int, outer: int, *, cached: bool) -> None:
        self.net = Segment(3, version=version, outer=outer)
        self.kernel = self.net.kernels[0]
        self.root = self.kernel.root
        self.net.restore(self.root, RULES)
        self.pod = self.net.pod(0, 2)
        self.net.ping(self.root, "10.2.1.2")
        self.net.ping(self.root, "10.2.3.1")
        self.sink = self.pod.delivery = Sink()
        self.nic = self.root.device("eth0")
        if not cached:
            self.kernel.trace_arm(TraceFilter.udp(b"nothing holds this"))

    def receive(self, packets: list[bytes]) -> None:
        """Node 1's overlay sends these, in batches of equal length as UDP_GRO makes them."""
        mac = self.root.link("flannel.1").mac
        src = self.net.kernels[1].root.link("flannel.1").mac
        ethertype, sender = FAMILIES[self.net.version].ethertype, self.net.node_ip(1)
        ends = self.net.node_address(1, 6), self.net.node_address(0, 6)
        batch: list[bytes] = []
        for data in [*packets, None]:
            datagram = data and vxlan.Vxlan(1, Frame(mac, src, ethertype, data).emit()).emit()
            if datagram and self.net.outer == 6:
                datagram = ip.build(*ends, 17, udp.build(*ends, 40000, 8472, datagram))
            if batch and (datagram is None or len(datagram) > len(batch[0])
                          or len(batch[-1]) < len(batch[0])):  # fmt: skip
                if self.net.outer == 6:
                    self.nic.receive_carrier(b"".join(batch), len(batch[0]), sender)
                else:
                    self.nic.receive_vxlan(sender, 40000, b"".join(batch), len(batch[0]))
                batch = []
            if datagram:
                batch.append(datagram)

    def observe(self) -> dict[str, object]:
        """Everything a person could see."""
        datagrams = []
        for item in self.nic.take_egress():
            size = item.segment_size or len(item.payload) or 1
            datagrams += [
                (item.dst_ip, item.kind, item.payload[at : at + size])
                for at in range(0, len(item.payload), size)
            ]
        got, self.sink.got = self.sink.got, []
        netfilter = self.root.netfilter.of(self.net.version)
        return {
            "egress": datagrams,
            "delivered": got,
            "rules": [
                (table.name, chain.name, rule.spec.save(), rule.counter.packets, rule.counter.bytes)
                for table in netfilter.tables.values()
                for chain in table.chains.values()
                for rule in chain.rules
            ],
            "policies": [
                (chain.name, chain.counter.packets, chain.counter.bytes)
                for table in netfilter.tables.values()
                for chain in table.chains.values()
            ],
            "links": [ns.links() for ns in (self.root, self.pod)],
            "drops": {r: (c.packets, c.bytes) for r, c in self.root.drops.items()},
            "connections": [
                (c.original, c.reply, c.status, c.packets, c.octets, c.expire_at)
                for c in netfilter.conntrack
            ],
        }


hosts = st.sampled_from(["10.2.2.2", "10.2.2.9"])
places = st.sampled_from(["10.2.1.2", "10.2.3.2", "10.3.0.1", "10.2.3.77"])


def number_of(proto: int, version: int) -> int:
    return FAMILIES[version].icmp_proto if proto == 1 else proto


def echo(src: int, dst: int, version: int, rest: int, body: bytes, *, is_request: bool) -> bytes:
    family = FAMILIES[version]
    message = icmpv4.Icmp(family.echo_request if is_request else family.echo_reply, 0, rest, body)
    return ip.build_icmp(src, dst, message)[family.header_len :]


@st.composite
def flows(draw, version: int) -> list[bytes]:
    """A run of packets of one flow, one of which may be odd."""
    src, dst = address(draw(hosts), version), address(draw(places), version)
    size = draw(st.sampled_from([0, 1, 37, 64, 1400 if version == 4 else 1380]))
    count = draw(st.integers(1, 6))
    ttl = draw(st.sampled_from([64, 62, 2, 1]))
    # TCP for the pod's own socket is coalesced, which another test covers.
    proto = draw(st.sampled_from([1, 17] if dst == address("10.2.1.2", version) else [1, 6, 17]))
    sport = draw(st.sampled_from([5000, 5001]))
    flags = draw(st.sampled_from([tcp.SYN, tcp.ACK, tcp.ACK, tcp.ACK | tcp.PSH, tcp.FIN | tcp.ACK]))
    plain = draw(st.booleans())
    out = []
    for number in range(count):
        if proto == 1:
            body = echo(src, dst, version, sport << 16 | number, bytes(size), is_request=plain)
        elif proto == 17:
            body = udp.Udp(sport, 53, bytes(size)).emit(src, dst, with_checksum=plain)
        else:
            body = tcp.Tcp(sport, 80, number * size, 7, flags, 100, bytes(size)).emit(src, dst)
        ident = draw(st.sampled_from([0, 1, 0xFFFF, 0x1234])) + number & 0xFFFF
        df = draw(st.sampled_from([0, ipv4.DF]))
        out.append(
            ip.build(src, dst, number_of(proto, version), body, ttl=ttl, ident=ident, frag=df)
        )
    odd = draw(st.integers(-1, count - 1))
    kind = draw(st.sampled_from(["checksum", "length", "short", "content", "none"]))
    if odd >= 0 and kind == "checksum":
        data = bytearray(out[odd])
        data[10] ^= draw(st.integers(1, 255))
        out[odd] = bytes(data)
    elif odd >= 0 and kind == "length" and version == 6:
        out[odd] = ipv6.with_payload_length(out[odd], 5000)
    elif odd >= 0 and kind == "length":
        out[odd] = ipv4.with_total_length(out[odd][:20], 5000, 1, 0) + out[odd][20:]
    elif odd >= 0 and kind == "short":
        out[odd] = out[odd][:-1]
    elif odd >= 0 and kind == "content" and proto == 1:
        out[odd] = out[odd][:-1] + b"?"
    return out


@st.composite
def replies(draw, version: int) -> list[bytes]:
    """Draw the pod's replies."""
    src, dst = address("10.2.1.2", version), address(draw(hosts), version)
    sport = draw(st.sampled_from([53, 5353]))
    body = udp.Udp(sport, 5000, bytes(draw(st.integers(0, 100)))).emit(src, dst)
    proto = draw(st.sampled_from([1, 17]))
    if proto == 1:
        body = echo(src, dst, version, 5000 << 16, body, is_request=True)
    return [
        ip.build(src, dst, number_of(proto, version), body, ident=draw(st.integers(0, 65535)))
    ] * 2


@st.composite
def scenarios(draw) -> tuple[int, int, list]:
    """The IP versions inside and outside the tunnel, and what happens."""
    version, outer = draw(st.sampled_from([(4, 4), (6, 6), (4, 4), (6, 6), (6, 4), (4, 6)]))
    step = st.one_of(
        st.tuples(st.just("receive"), flows(version)),
        st.tuples(st.just("receive"), flows(version)),
        st.tuples(st.just("output"), replies(version)),
        st.tuples(st.just("wait"), st.sampled_from([0.5, 3.0, 40.0])),
        st.tuples(st.just("route"), st.sampled_from(["10.2.3.2/32", "10.2.2.9/32"])),
        st.tuples(st.just("rule"), st.sampled_from(["-s 10.2.2.2/32 -j DROP", "-p udp"])),
    )
    return version, outer, draw(st.lists(step, min_size=1, max_size=10))


@settings(max_examples=examples(120), deadline=None)
@given(scenarios())
@pytest.mark.slow
def test_the_cache_is_indistinguishable_from_the_slow_path(drawn) -> None:
    version, outer, scenario = drawn
    worlds = (VxlanNode(version, outer, cached=True), VxlanNode(version, outer, cached=False))
    for kind, argument in scenario:
        seen = []
        for world in worlds:
            match kind:
                case "receive":
                    # Twice: the first time teaches, the second repeats.
                    world.receive(argument)
                    world.receive(argument)
                case "output":
                    for data in argument:
                        world.pod.output(data)
                case "wait":
                    world.net.advance(argument)
                case "route":
                    world.root.route_replace(
                        Route(world.net.prefix(argument), type=RouteType.BLACKHOLE)
                    )
                case "rule":
                    world.net.restore(world.root, f"*filter\n-A FORWARD {argument}\nCOMMIT\n")
            seen.append(world.observe())
        for what, value in seen[0].items():
            assert value == seen[1][what], (kind, what)
