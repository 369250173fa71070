"""Two hosts and a router with IPv6, as namespaces of one kernel in virtual time."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

from podwire.emulator.net.addr import Prefix, format_ip, parse_address, parse_mac
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.packet import Drop, Packet
from podwire.emulator.net.wire import ethernet, icmpv6, ip
from podwire.emulator.net.wire.icmpv4 import Icmp

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

A, NEAR, FAR, B = "fd71:1::2", "fd71:1::1", "fd71:2::1", "fd71:2::2"
ABSENT = "fd71:1::9"


def route(dst: str, via: str = "", **fields: Any) -> Route:
    gateway = parse_address(via) if via else None
    return Route(Prefix.parse_any(dst), gateway=gateway, **fields)


class Inbox:
    """Takes the place of a namespace's sockets, and keeps what they would get."""

    def __init__(self) -> None:
        self.packets: list[Packet] = []

    def deliver(self, packet: Packet) -> Drop | None:
        self.packets.append(packet)
        return None

    icmp_error = icmp_echo_reply = deliver

    def close(self) -> None:
        pass


class Ipv6Lab:
    """``a`` (eth0) - (e1) ``router`` (f1) - (eth0) ``b``; every address is usable."""

    def __init__(self) -> None:
        self.now = 0.0
        self.kernel = Kernel("lab", clock=lambda: self.now, rng=random.Random(1), ipv6=True)
        self.router = self.kernel.root
        self.a = self.host("a", "e1", 1)
        self.b = self.host("b", "f1", 2)
        self.advance(2)

    def host(self, name: str, port: str, subnet: int) -> NetNs:
        ns = self.kernel.netns_add(name)
        near, far = (parse_mac(f"02:00:00:00:0{subnet}:0{end}") for end in (1, 2))
        self.router.link_add(port, "veth", mac=near, peer="eth0", peer_ns=ns, peer_mac=far)
        for each, dev, end in ((self.router, port, 1), (ns, "eth0", 2)):
            each.link_set("lo", up=True)
            each.link_set(dev, up=True)
            each.addr_add(dev, parse_address(f"fd71:{subnet}::{end}"), 64, nodad=True)
        ns.route_add(route("::/0", f"fd71:{subnet}::1"))
        return ns

    def advance(self, seconds: float) -> None:
        until = self.now + seconds
        while (at := self.kernel.get_timer()) is not None and at <= until:
            self.now = max(self.now, at)
            self.kernel.handle_timer()
        self.now = until

    def send(self, ns: NetNs, data: bytes, oif: str = "", wait_s: float = 0) -> list[Packet]:
        """Send a packet, and return what comes back."""
        inbox, sockets = Inbox(), ns.delivery
        ns.delivery = inbox
        ns.output(data, oif=oif)
        self.advance(wait_s)
        ns.delivery = sockets
        return inbox.packets

    def ping(
        self, ns: NetNs, to: str, *, size: int = 8, ttl: int = 64, src: str = "", wait_s: float = 0
    ) -> list[tuple[str, int, int]]:
        """Return the sender, type and code of each response; ``to`` may have a zone."""
        text, _, oif = to.partition("%")
        dst = parse_address(text)
        source = parse_address(src) if src else ns.source_address(dst, oif)
        assert source is not None
        echo = Icmp(icmpv6.ECHO_REQUEST, 0, 1, bytes(size))
        responses = self.send(ns, ip.build_icmp(source, dst, echo, ttl=ttl), oif, wait_s)
        return [
            (format_ip(each.src), *icmpv6.parse(each.data[40:], each.src, each.dst)[:2])
            for each in responses
        ]

    def reaches(self, ns: NetNs, to: str, **options: Any) -> bool:
        return [each[1] for each in self.ping(ns, to, **options)] == [icmpv6.ECHO_REPLY]

    def watch(self, ns: NetNs, dev: str) -> list[tuple[float, Packet]]:
        """Return a list that collects the IPv6 packets which a device sends from now on."""
        sent: list[tuple[float, Packet]] = []

        def tap(frame: bytes, outbound: bool) -> None:
            if outbound and ethernet.ethertype(frame) == ethernet.ETHERTYPE_IPV6:
                sent.append((self.now, Packet(frame[ethernet.HEADER_LEN :])))

        ns.device(dev).taps += (tap,)
        self.kernel.captures_changed(1)
        return sent
