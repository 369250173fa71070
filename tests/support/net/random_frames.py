"""Generates valid frames of each protocol that both the dissector and Wireshark know."""

from __future__ import annotations

import random
import struct

import dns.message
import dns.rrset

from podwire.agents.bird.core.errors import CEASE
from podwire.agents.bird.core.messages import attributes, message, update
from podwire.agents.bird.core.messages.attribute_encoder import encode
from podwire.agents.bird.core.messages.capabilities import Capabilities
from podwire.agents.bird.core.net import Afi, Net
from podwire.emulator.net.addr import format_ip, pack_ip, unpack_ip
from podwire.emulator.net.wire import arp, ethernet, icmpv4, ip, ipv4, ipv6, tcp, udp, vxlan


class RandomFrames(random.Random):
    """A seeded source of frames."""

    def frame(self, tunnels: int = 2) -> bytes:
        if self.random() < 0.1:
            ends = (self._mac(), self._address(4), self._mac(), self._address(4))
            ethertype, payload = ethernet.ETHERTYPE_ARP, arp.Arp(self.choice((1, 2)), *ends).emit()
        else:
            payload = self._packet(tunnels)
            ethertype = ip.ethertype_of(payload)
        return ethernet.Frame(self._mac(), self._mac(), ethertype, payload).emit()

    def _mac(self) -> bytes:
        return b"\2" + self.randbytes(5)

    def _address(self, version: int) -> int:
        if version == 4:
            return unpack_ip(b"\x0a" + self.randbytes(3))
        # Runs of zeros exercise the short notation.
        groups = (self.choice((bytes(2), self.randbytes(2))) for _ in range(7))
        return unpack_ip(b"\xfd\0" + b"".join(groups))

    def _port(self) -> int:
        """Return a port for which Wireshark has no protocol."""
        return self.randrange(62000, 63000)

    def _maybe(self, value):
        return self.choice((None, value))

    def _packet(self, tunnels: int) -> bytes:
        version = self.choice((4, 6))
        src, dst = self._address(version), self._address(version)
        frag = self.choice((0, ipv4.DF))
        match self.choice(("bgp", "bgp", "tcp", "dns", "icmp", "fragment", "vxlan", "ipip")):
            case "vxlan" if tunnels:
                inner = vxlan.header(self.getrandbits(24)) + self.frame(tunnels - 1)
                protocol, payload = udp.PROTO, udp.build(src, dst, self._port(), 4789, inner)
            case "ipip" if tunnels:
                payload = self._packet(tunnels - 1)
                protocol = 41 if ip.is_ipv6(payload) else 4
            case "bgp":
                data = b"".join(self._bgp() for _ in range(self.randint(1, 3)))
                segment = tcp.Tcp(self._port(), 179, 1, 1, tcp.ACK, 1000, data)
                protocol, payload = tcp.PROTO, segment.emit(src, dst)
            case "dns":
                protocol, payload = udp.PROTO, udp.build(src, dst, self._port(), 53, self._dns())
            case "icmp":
                return ip.build_icmp(src, dst, self._icmp(version, src, dst))
            case "fragment":
                protocol, payload = udp.PROTO, self.randbytes(16)
                frag = self.choice((0, ipv4.MF)) | self.randrange(1, 8000)
            case _:
                protocol, payload = tcp.PROTO, self._tcp().emit(src, dst)
        ttl, tos, ident = map(self.getrandbits, (8, 8, 16))
        if version == 4:
            return ip.build(src, dst, protocol, payload, ttl=ttl, tos=tos, ident=ident, frag=frag)
        if offset := frag & ipv4.OFFSET_MASK:
            header = struct.pack("!BxHI", protocol, offset << 3 | bool(frag & ipv4.MF), ident)
            protocol, payload = ipv6.FRAGMENT, header + payload
        first_word = 6 << 28 | tos << 20 | self.getrandbits(20)
        return first_word.to_bytes(4, "big") + ip.build(src, dst, protocol, payload, ttl=ttl)[4:]

    def _tcp(self) -> tcp.Tcp:
        options = tcp.Options(
            mss=self._maybe(self.getrandbits(16)),
            wscale=self._maybe(self.randrange(15)),
            sack=((self.getrandbits(32), self.getrandbits(32)),) * self.randrange(3),
            timestamps=self._maybe(tcp.Timestamps(self.getrandbits(32), self.getrandbits(32))),
        )
        seq, ack, flags, window = map(self.getrandbits, (32, 32, 8, 16))
        return tcp.Tcp(self._port(), self._port(), seq, ack, flags, window, options=options)

    def _icmp(self, version: int, src: int, dst: int) -> icmpv4.Icmp:
        if self.random() < 0.5:
            echo = self.choice((0, 8) if version == 4 else (128, 129))
            return icmpv4.Icmp(echo, 0, self.getrandbits(32), b"ping")
        errors = ((3, 3), (3, 4), (11, 0)) if version == 4 else ((1, 4), (2, 0), (3, 0), (4, 1))
        datagram = udp.build(dst, src, self._port(), self._port(), bytes(20))
        quoted = ip.build(dst, src, udp.PROTO, datagram)[:-20]
        return icmpv4.Icmp(*self.choice(errors), self.getrandbits(16), quoted)

    def _dns(self) -> bytes:
        name = f"web-{self.randrange(100)}.cluster.local."
        query = dns.message.make_query(name, "A", use_edns=self._maybe(0), id=self.getrandbits(16))
        response = dns.message.make_response(query)
        response.set_rcode(self.randrange(6))
        address = format_ip(self._address(4))
        response.answer.append(dns.rrset.from_text(name, self.randrange(600), "IN", "A", address))
        return self.choice((query, response)).to_wire()

    def _bgp(self) -> bytes:
        afi = self.choice(tuple(Afi))
        match self.randrange(9):
            case 0:
                offered = Capabilities(families=(afi,), as4=self.getrandbits(32))
                hold_s, router_id = self.getrandbits(16), self._address(4)
                body = message.Open(attributes.AS_TRANS, hold_s, router_id, offered).body()
                return message.message(message.OPEN, body)
            case 1:
                return message.message(message.NOTIFICATION, bytes((CEASE, self.randint(1, 8))))
            case 2:
                body = message.RouteRefresh(afi, 1, self.randrange(3)).body()
                return message.message(message.ROUTE_REFRESH, body)
            case 3:
                return self.choice((message.KEEPALIVE_MESSAGE, update.end_of_rib(afi)))
            case 4 | 5:
                return b"".join(update.withdrawals(afi, self._prefixes(afi), 4096))
        attrs = self._attributes(afi)
        block = encode(attrs, as4=True, next_hop=afi is Afi.IPV4)
        return b"".join(update.announcements(afi, block, attrs.next_hop, self._prefixes(afi), 4096))

    def _prefixes(self, afi: Afi) -> list[bytes]:
        path_id = self.choice((b"", self.randint(1, 999).to_bytes(4, "big")))
        return [
            path_id + Net(afi, self.getrandbits(length) << afi.bits - length, length).key
            for length in self.sample(range(8, afi.bits + 1), self.randint(1, 4))
        ]

    def _attributes(self, afi: Afi) -> attributes.Attrs:
        path = tuple(self.sample(range(64512, 70000), self.randrange(4)))
        return attributes.Attrs(
            origin=self.randrange(3),
            as_path=attributes.build_path([(attributes.AS_SEQUENCE, path)]),
            next_hop=pack_ip(self._address(afi.version)),
            med=self._maybe(self.getrandbits(32)),
            local_pref=self._maybe(self.getrandbits(32)),
            communities=self.randbytes(4 * self.randrange(3)),
            large_communities=self.randbytes(12 * self.randrange(2)),
            originator_id=self._maybe(self._address(4)),
            cluster_list=self.randbytes(4 * self.randrange(3)),
        )
