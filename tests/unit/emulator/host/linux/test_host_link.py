"""The link between emulated and real programs, with constructed frames instead of a real device."""

from __future__ import annotations

import asyncio
import random
import socket
from typing import TYPE_CHECKING

import dns.message
import pytest

from podwire.agents.node.core.failed_calls import failed_calls
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.linux import host_link
from podwire.emulator.host.linux.core.blackholes import Blackholes
from podwire.emulator.host.linux.core.frames import HEADER, PLAIN, START, ethernet_header
from podwire.emulator.host.linux.core.interface import interface_of
from podwire.emulator.host.linux.host_link import HostLink
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.packet import UDP, DropReason
from podwire.emulator.net.stack.sock.blackhole import Blackhole
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import icmpv4, ipv4, tcp, udp

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

POD, FAR = parse_ip("10.2.1.5"), parse_ip("10.2.1.9")
MAC = b"\x02\0\0\0\0\x01"


class Wire:
    """A pod with a host link, and the link's side for real programs."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self.kernel = Kernel("node", clock=loop.time, rng=random.Random(1))
        self.pod, self.other = self.kernel.netns_add("pod"), self.kernel.netns_add("other")
        self.pod.link_add("eth0", "veth", mac=MAC, peer="eth0", peer_ns=self.other)
        for ns, ip in ((self.pod, POD), (self.other, FAR)):
            ns.link_set("lo", up=True)
            ns.link_set("eth0", up=True)
            ns.addr_add("eth0", ip, 24)
        near, self.real = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.real.setblocking(False)
        self.ended = 0
        self.real_servers: set[tuple[int, str]] = set()
        self.real_sockets: set[tuple[int, int, int, int]] = set()
        self.cable = HostLink(
            near.detach(), self.pod, MAC, loop, self._end, False, self._has, self.real_sockets.copy
        )

    def _has(self, port: int, protocol: str) -> bool:
        return (port, protocol) in self.real_servers

    def _end(self) -> None:
        self.ended += 1

    def send(self, packet: bytes, header: bytes = PLAIN) -> None:
        self.real.send(header + ethernet_header(MAC) + packet)

    async def receive(self) -> bytes:
        """The next packet that real programs get."""
        while True:
            try:
                frame = self.real.recv(70000)
            except BlockingIOError:
                self.kernel.handle_timer()
                await asyncio.sleep(0)
                continue
            assert frame[START - 14 : START] == ethernet_header(MAC)
            return frame[START:]


@pytest.fixture
async def wire() -> AsyncIterator[Wire]:
    made = Wire()
    yield made
    made.cable.unplug()
    made.real.close()


def datagram(src: int, dst: int, sport: int, dport: int, data: bytes) -> bytes:
    return ipv4.build(src, dst, UDP, udp.Udp(sport, dport, data).emit(src, dst))


async def test_datagrams_go_to_the_socket_that_wants_them(wire: Wire) -> None:
    far = wire.other.sockets.udp_bind(FAR, 53)
    wire.send(datagram(POD, FAR, 10001, 53, b"question"))
    async with asyncio.timeout(60):
        while (asked := far.receive()) is None:
            await asyncio.sleep(0)
    assert (asked.data, asked.source) == (b"question", Endpoint(POD, 10001))
    far.send(b"answer", asked.source)
    async with asyncio.timeout(60):
        answer = ipv4.Ipv4.parse(await wire.receive())
    assert answer.payload[8:] == b"answer"
    # An emulated socket of the pod comes first.
    near = wire.pod.sockets.udp_bind(POD, 10001)
    far.send(b"again", asked.source)
    wire.kernel.handle_timer()
    received = near.receive()
    assert received is not None
    assert received.data == b"again"


KEY = (POD, 5000, FAR, 80)


def inbound(flags: int) -> bytes:
    return ipv4.build(FAR, POD, 6, tcp.Tcp(80, 5000, 1, 2, flags, 100).emit(FAR, POD))


async def test_a_blackholed_socket_receives_nothing_before_a_new_syn(wire: Wire) -> None:
    wire.cable.blackhole(KEY, Blackhole.INPUT)
    for flags in (tcp.ACK, tcp.RST, tcp.FIN | tcp.ACK, tcp.SYN | tcp.ACK, tcp.SYN):
        wire.other.output(inbound(flags))
    async with asyncio.timeout(60):
        assert await wire.receive() == inbound(tcp.SYN)
    assert not wire.cable.is_blackholed(KEY)


async def test_a_blackholed_socket_without_a_known_peer_sends_nothing(wire: Wire) -> None:
    wire.cable.blackhole(KEY, Blackhole.BOTH)
    for flags in (tcp.ACK, tcp.SYN):
        wire.send(ipv4.build(POD, FAR, 6, tcp.Tcp(5000, 80, 1, 2, flags, 100).emit(POD, FAR)))
    async with asyncio.timeout(60):
        await wire.receive()  # the refusal of the SYN
    assert wire.pod.drops[DropReason.LINK_BROKEN].packets == 1
    assert wire.other.drops[DropReason.NO_SOCKET].packets == 1


async def test_a_blackhole_ends_with_its_socket(
    wire: Wire, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host_link, "BLACKHOLE_SWEEP_S", 0.001)
    other = (POD, 5001, FAR, 80)
    wire.real_sockets.add(other)
    for key in (KEY, other):
        wire.cable.blackhole(key, Blackhole.INPUT)
    for key in (KEY, other):
        assert wire.cable.is_blackholed(key)
        wire.real_sockets.discard(key)
        async with asyncio.timeout(60):
            while wire.cable.is_blackholed(key):
                await asyncio.sleep(0)


def test_blackholes_are_limited() -> None:
    blackholes = Blackholes(limit=1)
    blackholes.add(KEY, Blackhole.INPUT)
    with pytest.raises(UsageError, match="at most 1 silently reset"):
        blackholes.add((POD, 5001, FAR, 80), Blackhole.INPUT)


async def test_a_listener_takes_no_segments_of_other_connections(wire: Wire) -> None:
    wire.pod.sockets.tcp_listen(0, 10250)
    answer = tcp.Tcp(80, 10250, 1, 2, tcp.SYN | tcp.ACK, 100).emit(FAR, POD)
    wire.other.output(ipv4.build(FAR, POD, 6, answer))
    async with asyncio.timeout(60):
        assert ipv4.Ipv4.parse(await wire.receive()).payload == answer


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_a_yielding_port_goes_to_a_real_server(wire: Wire, protocol: str) -> None:
    sockets = wire.pod.sockets
    emulated = sockets.tcp_listen(0, 80) if protocol == "tcp" else sockets.udp_bind(0, 80)
    sockets.yielding_ports[80, protocol] = emulated.close

    def request(source_port: int) -> bytes:
        if protocol == "udp":
            return datagram(FAR, POD, source_port, 80, b"x")
        return ipv4.build(FAR, POD, 6, tcp.Tcp(source_port, 80, 1, 0, tcp.SYN, 100).emit(FAR, POD))

    wire.other.output(request(10001))
    wire.kernel.handle_timer()
    wire.real_servers.add((80, protocol))
    wire.other.output(request(10002))
    async with asyncio.timeout(60):
        assert await wire.receive() == request(10002)


async def test_a_rejected_packet_gets_an_icmp_error(wire: Wire) -> None:
    nowhere = parse_ip("192.0.2.1")
    wire.send(datagram(POD, nowhere, 10001, 53, b"x"))
    async with asyncio.timeout(60):
        error = icmpv4.Icmp.parse(ipv4.Ipv4.parse(await wire.receive()).payload)
    assert (error.type, error.code) == (icmpv4.UNREACHABLE, icmpv4.NET)


async def test_fragments_pass_as_one_packet(wire: Wire) -> None:
    far = wire.other.sockets.udp_bind(FAR, 53)
    for piece in ipv4.fragment(datagram(POD, FAR, 10001, 53, bytes(4000)), 1500):
        wire.send(piece)
    async with asyncio.timeout(60):
        while (received := far.receive()) is None:
            await asyncio.sleep(0)
    assert received.data == bytes(4000)


async def test_the_link_closes_with_the_namespace(wire: Wire) -> None:
    wire.kernel.netns_del("pod")
    assert wire.ended == 1
    assert wire.real.recv(100) == b""


async def test_garbage_is_ignored(wire: Wire) -> None:
    rng = random.Random(3)
    for size in range(0, 200, 7):
        wire.real.send(rng.randbytes(size) or b"x")
        wire.send(rng.randbytes(size), HEADER.pack(1, 5, 0, 8, 34, 6))
    far = wire.other.sockets.udp_bind(FAR, 53)
    wire.send(datagram(POD, FAR, 10001, 53, b"still here"))
    async with asyncio.timeout(60):
        while far.receive() is None:
            await asyncio.sleep(0)


async def test_the_interface_follows_the_emulated_one(wire: Wire) -> None:
    gateway = parse_ip("169.254.1.1")
    wire.pod.route_add(Route(Prefix(gateway, 32), dev="eth0", scope="link"))
    wire.pod.route_add(Route(Prefix(0, 0), dev="eth0", gateway=gateway))
    found = interface_of(wire.pod, "eth0")
    assert (found.mac, found.mtu, found.addresses) == (MAC.hex(), 1500, (("10.2.1.5", 24),))
    assert found.routes == (
        ("10.2.1.0", 24, "", "10.2.1.5"),
        ("169.254.1.1", 32, "", "10.2.1.5"),
        ("0.0.0.0", 0, "169.254.1.1", "10.2.1.5"),
    )


async def test_the_failed_calls_of_real_programs_are_recorded(wire: Wire) -> None:
    wire.other.sockets.tcp_listen(0, 80)
    wire.other.sockets.udp_bind(FAR, 53)
    query = dns.message.make_query("db.shop.test", "A")
    wire.send(datagram(POD, FAR, 10001, 53, query.to_wire()))
    async with asyncio.timeout(60):
        for port in (81, 80):
            syn = tcp.Tcp(10000 + port, port, 1, 0, tcp.SYN, 100)
            wire.send(ipv4.build(POD, FAR, 6, syn.emit(POD, FAR)))
            await wire.receive()
    wire.other.output(datagram(FAR, POD, 53, 10001, dns.message.make_response(query).to_wire()))
    calls = failed_calls(wire.pod.sockets.real_calls, ["shop.test"])
    found = [(call["name"], call["error"], call["port"]) for call in calls]
    assert found == [("", "", 81), ("db", "NODATA", 0)]
