# ruff: noqa: E501 - the program inside the namespace is one text
"""The same packets through Linux's netfilter and through ours.

A router with two devices runs in a network namespace; packets are injected on one link and captured
on the other.  The output must be equal byte for byte, and so must every counter and every tracked
connection afterwards.  The scenarios are written for IPv4, and translated for IPv6.
"""

from __future__ import annotations

import json
import os
import random
import re
import shutil
import struct
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.stack.hooks import AddressType, Hook
from podwire.emulator.net.stack.netfilter.conntrack.command import render_proc_line
from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple
from podwire.emulator.net.stack.netfilter.conntrack.settings import TCP_BE_LIBERAL
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables_save
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire import ip, ipv4, ipv6
from podwire.emulator.net.wire.checksum import checksum, pseudo_header_sum
from podwire.emulator.net.wire.icmpv4 import Icmp
from podwire.emulator.net.wire.tcp import Options, Tcp
from tests.support.net.translate import address, translate

if TYPE_CHECKING:
    from collections.abc import Iterable

pytestmark = [
    pytest.mark.parametrize("version", [4, 6]),
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root to make a network namespace"),
    pytest.mark.skipif(
        any(shutil.which(tool) is None for tool in ("iptables-restore", "unshare", "ip")),
        reason="needs iptables, unshare and ip",
    ),
]

# Runs inside the namespace: pods are on the wire of a0, the rest of the world on that of b0.
ROUTER = r"""
import json, select, socket, subprocess, sys
job = json.load(sys.stdin)
def sh(text, **more):
    return subprocess.run(text, shell=True, check=True, capture_output=True, text=True, **more)
six = int(job['version'] == 6)
program, ethertype = ('ip6tables', 0x86DD) if six else ('iptables', 0x0800)
sh(f'''
set -e
ip link set lo up
ip link add a0 type veth peer name a1
ip link add b0 type veth peer name b1
for dev in a0 a1 b0 b1; do
  sysctl -qw net.ipv6.conf.$dev.disable_ipv6=1 net.ipv6.conf.$dev.addr_gen_mode=1
  sysctl -qw net.ipv4.conf.$dev.rp_filter=0 net.ipv4.conf.$dev.send_redirects=0
  ip link set $dev arp off up
done
sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.all.send_redirects=0 net.ipv4.ip_forward=1
sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.conf.a0.disable_ipv6={1 - six} net.ipv6.conf.b0.disable_ipv6={1 - six}
ip addr add 10.2.59.1/24 dev a0 {'nodad' * six}
ip addr add 172.17.4.201/24 dev b0 {'nodad' * six}
ip route add default via 172.17.4.1 dev b0
''')
sh(f'{program}-restore', input=job['rules'])
sh(f"sysctl -qw net.netfilter.nf_conntrack_tcp_be_liberal={job['liberal']}")
wires = {}
for dev in ('a1', 'b1'):
    wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ethertype))
    wire.bind((dev, 0))
    wires[dev[0]] = wire
def mac(dev):
    words = sh(f'ip -o link show dev {dev}').stdout.split()
    return bytes.fromhex(words[words.index('link/ether') + 1].replace(':', ''))
towards = {'a': mac('a0'), 'b': mac('b0')}
def take(found, wait):
    ready, _, _ = select.select(list(wires.values()), [], [], wait)
    for side, wire in wires.items():
        if wire in ready:
            frame, address = wire.recvfrom(70000)
            # The router's own listener reports and redirects are not forwarded packets.
            is_own = six and (frame[38] == 0xFF or (frame[20], frame[54]) == (58, 137))
            if address[2] != socket.PACKET_OUTGOING and not is_own:
                found.append([side, frame[14:].hex()])
    return bool(ready)
answers = []
for side, packet, expected in job['packets']:
    wires[side].send(towards[side] + bytes.fromhex('020000000099') + ethertype.to_bytes(2, 'big') + bytes.fromhex(packet))
    found = []
    while len(found) < expected and take(found, 1.0):
        pass
    while take(found, 0):
        pass
    answers.append(found)
try:
    tracked = open('/proc/net/nf_conntrack').read()
except FileNotFoundError:
    tracked = None
json.dump({'answers': answers, 'saved': sh(f'{program}-save -c').stdout, 'tracked': tracked}, sys.stdout)
"""

RULES = """*nat
:KUBE-SERVICES - [0:0]
:KUBE-MARK-MASQ - [0:0]
:KUBE-POSTROUTING - [0:0]
:KUBE-NODEPORTS - [0:0]
:KUBE-SVC-WEB - [0:0]
:KUBE-SEP-WEB - [0:0]
:KUBE-SVC-DNS - [0:0]
:FLANNEL-POSTRTG - [0:0]
-A PREROUTING -m comment --comment "kubernetes service portals" -j KUBE-SERVICES
-A OUTPUT -m comment --comment "kubernetes service portals" -j KUBE-SERVICES
-A POSTROUTING -m comment --comment "kubernetes postrouting rules" -j KUBE-POSTROUTING
-A POSTROUTING -m comment --comment "flanneld masq" -j FLANNEL-POSTRTG
-A KUBE-MARK-MASQ -j MARK --or-mark 0x4000
-A KUBE-POSTROUTING -m mark ! --mark 0x4000/0x4000 -j RETURN
-A KUBE-POSTROUTING -j MARK --xor-mark 0x4000
-A KUBE-POSTROUTING -j MASQUERADE
-A KUBE-SERVICES -m tcp -p tcp -d 10.3.0.10/32 --dport 80 -j KUBE-SVC-WEB
-A KUBE-SERVICES -m udp -p udp -d 10.3.0.11/32 --dport 53 -j KUBE-SVC-DNS
-A KUBE-SERVICES -m addrtype --dst-type LOCAL -j KUBE-NODEPORTS
-A KUBE-NODEPORTS -p tcp -m tcp --dport 30080 -j KUBE-MARK-MASQ
-A KUBE-NODEPORTS -p tcp -m tcp --dport 30080 -j KUBE-SVC-WEB
-A KUBE-SVC-WEB ! -s 10.2.0.0/16 -j KUBE-MARK-MASQ
-A KUBE-SVC-WEB -m statistic --mode random --probability 1.0 -j KUBE-SEP-WEB
-A KUBE-SVC-WEB -j KUBE-SEP-WEB
-A KUBE-SEP-WEB -s 10.2.59.13/32 -j KUBE-MARK-MASQ
-A KUBE-SEP-WEB -m recent --name KUBE-SEP-WEB --set -m tcp -p tcp -j DNAT --to 10.2.59.13:8080
-A KUBE-SVC-DNS -m recent --name DNS --rcheck --seconds 100 --reap
-A KUBE-SVC-DNS -m recent --name DNS --set -m udp -p udp -j DNAT --to 10.2.59.14:5353
-A FLANNEL-POSTRTG -s 10.2.0.0/16 -d 10.2.0.0/16 -j RETURN
-A FLANNEL-POSTRTG -s 10.2.0.0/16 ! -d 224.0.0.0/4 -j MASQUERADE
COMMIT
*mangle
-A FORWARD -p tcp --syn -m comment --comment "count the first segments"
-A PREROUTING -m statistic --mode nth --every 3 --packet 1
COMMIT
*filter
:FORWARD DROP [0:0]
-A FORWARD -m conntrack --ctstate INVALID -j DROP
-A FORWARD -m conntrack --ctstate UNTRACKED -j DROP
-4 -A FORWARD -m conntrack --ctstate RELATED -p icmp -j ACCEPT
-6 -A FORWARD -m conntrack --ctstate RELATED -p icmpv6 --icmpv6-type packet-too-big -j ACCEPT
-6 -A FORWARD -m hl --hl-lt 64 -m addrtype --src-type UNICAST
-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -p udp -m multiport --dports 7,9:11 -j DROP
-A FORWARD -m conntrack --ctstate NEW,DNAT -j ACCEPT
COMMIT
"""

SYN, SYNACK, ACK, FIN, RST, PSH = 0x02, 0x12, 0x10, 0x11, 0x04, 0x18
CLIENT, POD, DNS, REMOTE, WEB = "203.0.113.9", "10.2.59.13", "10.2.59.14", "10.2.1.5", "10.3.0.10"
NODE = "172.17.4.201"


# ICMPv6's counterparts of the types and codes that the scenarios use.  ICMP's other queries become
# a node information query, a solicitation and an unassigned type.
ICMPV6 = {
    (8, 0): (128, 0), (0, 0): (129, 0), (13, 0): (139, 0), (15, 0): (135, 0), (17, 0): (200, 0),
    (9, 0): (134, 0), (3, 1): (1, 3), (3, 3): (1, 4), (3, 4): (2, 0), (11, 0): (3, 0),
    (4, 0): (100, 0), (5, 1): (5, 0), (12, 0): (4, 0),
}  # fmt: skip


class Packets:
    """Builds packets of one IP version from IPv4's addresses and ICMP types."""

    def __init__(self, version: int) -> None:
        self.version = version

    def ends(self, src: str, dst: str) -> tuple[int, int]:
        return address(src, self.version), address(dst, self.version)

    def ip(self, src: str, dst: str, proto: int, payload: bytes) -> bytes:
        return ip.build(*self.ends(src, dst), proto, payload, ttl=64, ident=77, frag=ipv4.DF)

    def _sum(self, src: str, dst: str, proto: int, body: bytes) -> bytes:
        pseudo = pseudo_header_sum(*self.ends(src, dst), proto, len(body))
        return checksum(body, pseudo).to_bytes(2, "big")

    def tcp(
        self,
        src: str,
        sport: int,
        dst: str,
        dport: int,
        flags: int,
        body: bytes = b"",
        *,
        seq: int = 1,
    ) -> bytes:
        ack = 2 if flags & ACK else 0
        segment = struct.pack(">HHIIBBHHH", sport, dport, seq, ack, 0x50, flags, 64240, 0, 0) + body
        return self.ip(src, dst, 6, segment[:16] + self._sum(src, dst, 6, segment) + segment[18:])

    def udp(self, src: str, sport: int, dst: str, dport: int, *, summed: bool = True) -> bytes:
        data = struct.pack(">HHHH", sport, dport, 12, 0) + b"ping"
        total = self._sum(src, dst, 17, data) if summed else b"\0\0"
        return self.ip(src, dst, 17, data[:6] + total + data[8:])

    def icmp(self, src: str, dst: str, kind: int, code: int, rest: bytes) -> bytes:
        if self.version == 6:
            kind, code = ICMPV6[kind, code]
        message = Icmp(kind, code, int.from_bytes(rest[:4], "big"), rest[4:])
        return ip.build_icmp(*self.ends(src, dst), message, ttl=64, ident=77, frag=ipv4.DF)


def decrement_ttl(data: bytes) -> bytes:
    return (ipv6 if ip.is_ipv6(data) else ipv4).decrement_ttl(data)


def quote(data: bytes, length: int = 8) -> bytes:
    """Return the IP header and the first bytes after it."""
    return data[: ip.header_length(data) + length]


class Router:
    """The little of a router that the comparison needs, around our netfilter."""

    def __init__(self, version: int, liberal: int = 1) -> None:
        self.version = version
        self.liberal = liberal
        self.rules = translate(RULES, version)
        self._addresses = {"a0": address("10.2.59.1", version), "b0": address(NODE, version)}
        self._pods = Prefix.parse_any(translate("10.2.59.0/24", version))
        sysctl = {TCP_BE_LIBERAL: liberal}
        netfilter = Netfilter(self, clock=lambda: 1000.0, rng=random.Random(1), sysctl=sysctl)
        self.netfilter = netfilter.of(version)
        self.netfilter.restore(self.rules, noflush=False)

    def address_type(self, ip: int) -> AddressType:
        return AddressType.LOCAL if ip in self._addresses.values() else AddressType.UNICAST

    def primary_address(self, dev: str, dst: int) -> int | None:
        return self._addresses.get(dev)

    def invalidate_flows(self) -> None:
        return

    def pass_on(self, side: str, data: bytes) -> list[tuple[str, bytes]]:
        in_dev = f"{side}0"
        packet = Packet(data, in_dev=in_dev)
        if self.netfilter.hook(Hook.PREROUTING, packet, in_dev, "") is not None:
            return []
        assert self.address_type(packet.dst) is AddressType.UNICAST, format_ip(packet.dst)
        out = "a" if packet.dst in self._pods else "b"
        packet.replace(decrement_ttl(packet.data))
        for hook, dev in ((Hook.FORWARD, in_dev), (Hook.POSTROUTING, "")):
            if self.netfilter.hook(hook, packet, dev, f"{out}0") is not None:
                return []
        return [(out, packet.data)]


def scenario(packets: Packets) -> Iterable[tuple[str, bytes]]:
    """Yield packets as (wire, bytes)."""
    tcp, udp, icmp = packets.tcp, packets.udp, packets.icmp
    # An external client through the Service: DNAT and masquerade, for a full connection.
    yield "b", tcp(CLIENT, 40000, WEB, 80, SYN)
    yield "a", tcp(POD, 8080, "10.2.59.1", 40000, SYNACK)
    yield "b", tcp(CLIENT, 40000, WEB, 80, ACK)
    yield "b", tcp(CLIENT, 40000, WEB, 80, PSH, b"GET / HTTP/1.0\r\n\r\n")
    yield "a", tcp(POD, 8080, "10.2.59.1", 40000, PSH, b"HTTP/1.0 200 OK\r\n\r\n")
    yield "a", tcp(POD, 8080, "10.2.59.1", 40000, FIN)
    yield "b", tcp(CLIENT, 40000, WEB, 80, ACK)
    yield "b", tcp(CLIENT, 40000, WEB, 80, FIN)
    yield "a", tcp(POD, 8080, "10.2.59.1", 40000, ACK)
    # The same client again: TIME_WAIT is reopened by the SYN.
    yield "b", tcp(CLIENT, 40000, WEB, 80, SYN)
    # Through the NodePort.
    yield "b", tcp(CLIENT, 40001, NODE, 30080, SYN)
    yield "a", tcp(POD, 8080, "10.2.59.1", 40001, SYNACK)
    # A remote pod keeps its address; the endpoint resets the connection; the pod retries.
    yield "b", tcp(REMOTE, 50000, WEB, 80, SYN)
    yield "b", tcp(REMOTE, 50000, WEB, 80, SYN)
    yield "a", tcp(POD, 8080, REMOTE, 50000, RST | ACK)
    yield "b", tcp(REMOTE, 50000, WEB, 80, SYN)
    # The endpoint reaches itself through the service.
    yield "a", tcp(POD, 33000, WEB, 80, SYN)
    yield "a", tcp(POD, 8080, "10.2.59.1", 33000, SYNACK)
    # Segments from nowhere: an ACK is picked up, a SYN ACK is invalid.
    yield "b", tcp(REMOTE, 50001, WEB, 80, ACK, b"middle")
    yield "a", tcp(POD, 8080, REMOTE, 50002, SYNACK)
    yield "b", tcp(REMOTE, 50003, POD, 8080, 0)
    # A RST that starts nothing.
    yield "b", tcp(REMOTE, 50004, WEB, 80, RST)
    # UDP service, with and without checksum, and replies.
    yield "b", udp(REMOTE, 4000, "10.3.0.11", 53)
    yield "a", udp(DNS, 5353, REMOTE, 4000)
    yield "b", udp(REMOTE, 4001, "10.3.0.11", 53, summed=False)
    yield "a", udp(DNS, 5353, REMOTE, 4001, summed=False)
    yield "b", udp(REMOTE, 4000, "10.3.0.11", 53)
    # A pod to the world: masqueraded; port unreachable and time exceeded come back to it.
    yield "a", udp(POD, 6000, "8.8.8.8", 53)
    sent = decrement_ttl(udp(NODE, 6000, "8.8.8.8", 53))
    yield "b", icmp("8.8.8.8", NODE, 3, 3, bytes(4) + sent)
    yield "b", icmp("198.51.100.1", NODE, 11, 0, bytes(4) + quote(sent))
    # An error about a reply from the Service's endpoint travels from the client to the endpoint.
    answered = tcp(NODE, 30080, CLIENT, 40001, SYNACK)
    yield "b", icmp("198.51.100.1", NODE, 3, 1, bytes(4) + quote(answered))
    dnat = decrement_ttl(tcp("10.2.59.1", 40001, POD, 8080, ACK))
    yield "a", icmp(POD, "10.2.59.1", 3, 4, b"\0\0\5\0" + quote(dnat))
    # Echo: masqueraded by identifier, with its reply; a stray reply; an error about an unknown
    # flow.
    yield "a", icmp(POD, "8.8.8.8", 8, 0, b"\0\7\0\1payload!")
    yield "b", icmp("8.8.8.8", NODE, 0, 0, b"\0\7\0\1payload!")
    yield "b", icmp("8.8.8.8", POD, 0, 0, b"\0\x63\0\1payload!")
    yield "b", icmp("8.8.8.8", POD, 3, 3, bytes(4) + quote(udp("10.9.9.9", 1, "10.8.8.8", 2)))
    # Filtered, and a protocol without ports.
    yield "b", udp(REMOTE, 4002, POD, 10)
    yield "b", packets.ip(REMOTE, WEB, 99, bytes(16))
    yield "a", packets.ip(POD, "8.8.8.8", 97, b"\0\0\x08\0data")


def comparable(text: str) -> str:
    """Remove dates, and the policies' counters: nf_tables keeps none, x_tables and we do."""
    text = re.sub(r" on \w+ \w+ .*\d{4}$", "", text, flags=re.M)
    return re.sub(r"^(:\w+ (?:ACCEPT|DROP)) \[\d+:\d+\]$", r"\1", text, flags=re.M)


def tracked(lines: str) -> list[tuple[str, int]]:
    """Connections as /proc/net/nf_conntrack has them, less what only one side knows.

    The seconds left come apart from the text.
    """
    found = []
    for line in lines.splitlines():
        text = re.sub(r" (zone|use|mark|secctx|packets|bytes)=\S+", "", line)
        *head, left, rest = text.split(None, 5)
        found.append((f"{' '.join(head)} {rest.strip()}", int(left)))
    return sorted(found)


def compare_with_linux(
    router: Router, packets: Iterable[tuple[str, bytes]], *, timeouts: bool = True
) -> None:
    """Feed both; ``packets`` may look at the router between two of them."""
    steps, job = [], []
    for side, data in packets:
        expected = router.pass_on(side, data)
        steps.append((side, data, expected))
        job.append([side, data.hex(), len(expected)])
    done = subprocess.run(
        ["unshare", "--net", sys.executable, "-c", translate(ROUTER, router.version)],
        input=json.dumps(
            {
                "rules": router.rules,
                "packets": job,
                "liberal": router.liberal,
                "version": router.version,
            }
        ),
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    linux = json.loads(done.stdout)
    for number, ((side, data, expected), got) in enumerate(
        zip(steps, linux["answers"], strict=True), 1
    ):
        made = [[out, new.hex()] for out, new in expected]
        assert got == made, f"packet {number} from {side}: {data.hex()}"
    saved = run_iptables_save(router.netfilter, ["-c"]).stdout
    assert comparable(saved) == comparable(linux["saved"])
    if linux["tracked"] is not None:
        ours = tracked(
            "\n".join(render_proc_line(each, 1000.0) for each in router.netfilter.conntrack)
        )
        theirs = tracked(linux["tracked"])
        assert [text for text, _ in ours] == [text for text, _ in theirs]
        for (text, left), (_, real) in zip(ours, theirs, strict=True):
            assert left - 5 <= real <= left or not timeouts, text


def test_packets_counters_and_connections_are_those_of_linux(version: int) -> None:
    compare_with_linux(Router(version), scenario(Packets(version)))


def windows(packets: Packets, rng: random.Random) -> Iterable[tuple[str, bytes]]:
    """Connections through the Service with segments in, near and far outside their windows."""
    offsets = (0, 0, 0, 0, 0, 1, -1, 900, -900, 3000, 70_000, -70_000, -100_000, 5_000_000)
    for port in range(41000, 41012):
        ends = (("b", REMOTE, port, WEB, 80), ("a", POD, 8080, REMOTE, port))
        # Some sequence numbers wrap around.
        sent = [rng.choice((rng.getrandbits(32), 2**32 - 500)) for _ in ends]
        for number in range(40):
            who = number if number < 2 else 0 if number == 2 else rng.randrange(2)
            flags, body, options, seq, ack = ACK, b"", Options(), sent[who], sent[1 - who]
            if number < 2:
                flags = (SYN, SYNACK)[who]
                options = Options(wscale=rng.choice((None, 0, 3, 7)))
                sent[who] += 1
            elif number > 2:
                body = bytes(rng.choice((0, 100, 1000)))
                seq, ack = seq + rng.choice(offsets), ack + rng.choice((0,) * 20 + offsets)
                if (seq, ack) == (sent[who], sent[1 - who]):
                    sent[who] += len(body)
            side, src, sport, dst, dport = ends[who]
            window = rng.choice((0, 500, 2000, 64240))
            segment = Tcp(sport, dport, seq % 2**32, ack % 2**32, flags, window, body, options)
            yield side, packets.ip(src, dst, 6, segment.emit(*packets.ends(src, dst)))


@pytest.mark.parametrize("liberal", [0, 1])
def test_the_same_segments_are_outside_the_window(liberal: int, version: int) -> None:
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 1):
        pytest.skip("before Linux 6.1, old segments are INVALID too")
    router = Router(version, liberal)
    compare_with_linux(router, windows(Packets(version), random.Random(1)), timeouts=False)
    assert (router.netfilter.conntrack.statistics.invalid == 0) is bool(liberal)


FLAGS = (2, 2, 2, 0x12, 0x12, 0x10, 0x10, 0x10, 0x11, 4, 0x14, 0x18, 0, 1, 0x29, 3, 6, 0x13)


def storm(router: Router, rng: random.Random, count: int) -> Iterable[tuple[str, bytes]]:
    """Send random segments both ways on four connections, mixed with UDP, echoes and errors.

    Endpoints open no connections here: the two would clash, and a clash is resolved with a random
    port.  Sequence numbers stay constant, so that segments never leave the window.
    """
    packets = Packets(router.version)
    tcp, udp, icmp = packets.tcp, packets.udp, packets.icmp

    def known(proto: int, src: str, sport: int, port: int) -> bool:
        key = Tuple(proto, *packets.ends(src, REMOTE), sport, port)
        return router.netfilter.conntrack.lookup(key) is not None

    for _ in range(count):
        port, flags, dice = rng.randrange(40000, 40004), rng.choice(FLAGS), rng.random()
        if dice < 0.4:
            yield "b", tcp(REMOTE, port, WEB, 80, flags, seq=2)
        elif dice < 0.8:
            if flags not in (2, 0x10, 0x18) or known(6, POD, 8080, port):
                yield "a", tcp(POD, 8080, REMOTE, port, flags, seq=2)
        elif dice < 0.85:
            yield "b", udp(REMOTE, port, "10.3.0.11", 53)
        elif dice < 0.9:
            if known(17, DNS, 5353, port):
                yield "a", udp(DNS, 5353, REMOTE, port)
        elif dice < 0.95:
            ident = bytes((0, rng.randrange(4), 0, 1))
            yield "a", icmp(POD, "8.8.8.8", rng.choice((8, 13, 15, 17, 0, 9)), 0, ident + bytes(8))
        else:
            quoted = rng.choice((tcp(REMOTE, port, POD, 8080, 16), udp(REMOTE, port, DNS, 5353)))
            kind, code = rng.choice(((3, 3), (3, 4), (11, 0), (4, 0), (5, 1), (12, 0)))
            cut = quote(decrement_ttl(quoted), rng.choice((20, 8, 4)))
            yield "a", icmp(rng.choice((POD, "10.2.59.77")), REMOTE, kind, code, bytes(4) + cut)


@pytest.mark.parametrize("seed", [4, 7])
def test_random_segments_leave_both_in_the_same_state(seed: int, version: int) -> None:
    router = Router(version)
    compare_with_linux(router, storm(router, random.Random(seed), 400))
