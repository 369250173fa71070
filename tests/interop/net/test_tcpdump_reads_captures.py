"""tcpdump reads our captures, and prints the same as our one-line printer."""

from __future__ import annotations

import shutil
import subprocess

import dns.message
import dns.rrset
import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import V6, parse_ip
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import pcapng
from podwire.emulator.net.wire.dissection.lines import describe_frame
from podwire.emulator.userland.shell.commands.net.packet_filter import Seen, parse_filter
from podwire.emulator.userland.shell.commands.net.packet_text import LinePrinter
from tests.support.net import bgp_samples
from tests.support.net.ipv6_samples import rare_frames
from tests.support.net.joined_kernels import Segment
from tests.support.net.translate import translate
from tests.support.networks.calico_kernels import CalicoSegment


def tcpdump(data: bytes, *options: str, numbers: str = "-S") -> list[str]:
    """Return what tcpdump prints for a capture file, with absolute sequence numbers."""
    if shutil.which("tcpdump") is None:
        pytest.skip("tcpdump is not installed")
    result = subprocess.run(
        ["tcpdump", "-n", "-t", numbers, "-r", "-", *options],
        input=data,
        capture_output=True,
        timeout=60,
        check=True,
    )
    return result.stdout.decode().splitlines()


class Recorder:
    """A capture as a file, and as our own lines."""

    def __init__(self, net: Segment, number: int, ns, dev: str) -> None:
        self.data = bytearray(pcapng.section_header() + pcapng.interface(dev))
        self.lines: list[str] = []
        self.frames: list[bytes] = []
        net.kernels[number].capture(ns, dev, self.add)

    def add(self, at: float, frame: bytes, outbound: bool) -> None:
        self.data += pcapng.packet(0, at, frame, outbound=outbound)
        self.lines.append(describe_frame(frame))
        self.frames.append(bytes(frame))


@pytest.mark.parametrize("version", [4, 6])
def test_a_capture_of_pod_traffic_is_described_as_by_tcpdump(version: int) -> None:
    net, anywhere = Segment(version=version), V6 if version == 6 else 0
    a, b = net.pod(0, 2), net.pod(1, 2)
    record = Recorder(net, 0, a, "eth0")
    net.ping(a, "10.2.2.2")
    net.ping(a, "10.2.2.2", ttl=1)
    net.ping(a, "8.8.8.8")
    sock = a.sockets.udp_bind(anywhere, 0, Endpoint(net.ip("10.2.2.2"), 9999))
    sock.send(b"closed")
    listener = b.sockets.tcp_listen(anywhere, 5001)
    connection = a.sockets.tcp_connect(Endpoint(net.ip("10.2.2.2"), 5001))
    net.settle()
    accepted = listener.accept()
    connection.send(b"hello" * 3000)
    net.advance(0.1)
    accepted.read()
    net.advance(1)
    connection.close(now=net.now)
    net.settle()
    a.sockets.tcp_connect(Endpoint(net.ip("10.2.2.2"), 5002))
    net.advance(1)
    theirs = tcpdump(bytes(record.data))
    # A GSO packet inside the host has no checksum yet; tcpdump does not check without -v.
    assert record.lines == theirs
    assert len(theirs) > 20


FILTERS = (
    "",
    "tcp",
    "icmp or arp",
    "not tcp",
    "port 80",
    "port 80 or 53",
    "tcp dst port 80",
    "src port 80 and tcp",
    "udp port domain",
    "host 10.2.2.2",
    "src host 10.2.2.2",
    "dst 10.2.2.2 and not icmp",
    "net 10.2.2.0/24",
    "src net 10.2.1",
    "portrange 50-90",
    "(icmp or udp) and dst host 10.2.2.2",
    "not (port 80 or port 53) and ip",
    "tcp[tcpflags] & tcp-syn != 0",
    "tcp[tcpflags] == tcp-syn",
    "tcp[tcpflags] & (tcp-fin|tcp-rst) != 0",
    "icmp && host 10.2.2.2 || tcp port 80",
    *("ip proto 1", "proto \\udp", "ether proto 0x806", "not ip6", "portrange 0-60"),
    *("icmp[icmptype] == icmp-echo", "icmp[0]!=8 and icmp[0]!=0", "ip[8] < 5", "ip[6] & 0x40 != 0"),
    *("greater 98", "less 98", "len > 98", "ether broadcast", "not multicast", "ether[0] & 1 = 0"),
    *("port (80 or 53)", "host not 10.2.2.2", "src or dst port 53", "src and dst net 10.2.0.0/16"),
    *("net 10.2.2.0 mask 255.255.255.0", "udp[2:2] = 53", "not tcp[60] = 1", "arp[6:2] = 2"),
    "tcp port 80 and (((ip[2:2] - ((ip[0]&0xf)<<2)) - ((tcp[12]&0xf0)>>2)) != 0)",
    "tcp[((tcp[12:1] & 0xf0) >> 2):4] = 0x47455420",
)
FILTERS6 = (
    *("ip6", "icmp6", "tcp", "udp", "not icmp", "port 9 or 53", "ip6 proto 17", "proto 58"),
    *("host 10.2.2.2", "ip6 src 10.2.2.2", "dst net 10.2.2.0/24", "net ::/0", "net ff02::/16"),
    *("ip6 and not host ::1", "host fd00:2:0:0:0:0:0:2 or fd00:1::2", "not net 10.2"),
    *("ip6 multicast", "ip6[6] = 44", "icmp6[icmp6type] == icmp6-neighborsolicit"),
    "icmp6[0] < 128",
    *("not tcp[tcpflags] & tcp-syn != 0", "ip6 and tcp port 80", "ip6[53] & 2 != 0", "not ip"),
)  # fmt: skip
OPTIONS = {
    "-v": {"verbose": 1},
    "-vv": {"verbose": 2},
    "-vvv": {"verbose": 3},
    "-vvK": {"verbose": 2, "checksums": False},
    "-e": {"links": True},
    "-ev": {"links": True, "verbose": 1},
    "-q": {"quiet": True},
    "-eq": {"quiet": True, "links": True},
}


@pytest.mark.parametrize("version", [4, 6])
def test_the_command_on_nodes_prints_what_the_real_one_does(version: int) -> None:
    net, anywhere = Segment(version=version), V6 if version == 6 else 0
    a, b = net.pod(0, 2), net.pod(1, 2)
    record = Recorder(net, 0, a, "eth0")
    net.ping(a, "10.2.2.2")
    names = b.sockets.udp_bind(anywhere, 53)
    client = a.sockets.udp_bind(anywhere, 0, Endpoint(net.ip("10.2.2.2"), 53))
    query = dns.message.make_query("web.default.svc.cluster.local", "A")
    answer = dns.message.make_response(query)
    answer.answer.append(
        dns.rrset.from_text(str(query.question[0].name), 30, "IN", "A", "10.3.0.9")
    )
    client.send(query.to_wire())
    net.settle()
    datagram = names.receive()
    names.send(answer.to_wire(), datagram.source)
    net.settle()
    listener = b.sockets.tcp_listen(anywhere, 80)
    connection = a.sockets.tcp_connect(Endpoint(net.ip("10.2.2.2"), 80))
    net.settle()
    accepted = listener.accept()
    connection.send(b"GET / HTTP/1.1\r\n\r\n")
    net.settle()
    accepted.read()
    accepted.send(b"HTTP/1.1 200 OK\r\n\r\n")
    net.settle()
    connection.close(now=net.now)
    net.settle()
    net.ping(a, "10.2.2.2", ttl=1)
    net.ping(a, "10.2.2.2", size=3000, df=version == 4)
    a.sockets.udp_bind(anywhere, 0, Endpoint(net.ip("10.2.2.2"), 9999)).send(b"closed")
    net.settle()
    for frame in rare_frames() if version == 6 else ():
        record.add(0.0, frame, True)
    for option, settings in OPTIONS.items():
        printer = LinePrinter(**settings)
        text = "".join(f"{printer.line(frame, ethernet=True)}\n" for frame in record.frames)
        assert text.splitlines() == tcpdump(bytes(record.data), option, numbers="-n"), option
    mac = a.link("eth0").mac.hex(":")
    filters = (*FILTERS, f"ether dst {mac} and arp") if version == 4 else FILTERS6
    for expression in (*(translate(each, version) for each in filters), f"ether host {mac}"):
        test, printer = parse_filter(expression.split()), LinePrinter()
        ours = [
            line
            for frame in record.frames
            if test(Seen.of(int.from_bytes(frame[12:14]), frame[14:], frame[:14]))
            for line in printer.line(frame, ethernet=True).splitlines()
        ]
        assert ours == tcpdump(bytes(record.data), *expression.split(), numbers="-n"), expression
        assert ours, expression


@pytest.mark.parametrize(
    "text",
    [
        *("port", "(tcp", "tcp and", "port nope", "host 1.2.3", "tcp udp x", "vlan 5", "ip[0:3]=1"),
        *("net 10.0.0.1/8", "icmp port 1", "tcp host 1.2.3.4", "ether host x", "tcp $", "80"),
        *("ip6 host 1.2.3.4", "ip host ::1", "net fd00::1/64", "host fd00::/64", "net fd00::/129"),
        *("host fd00:::1", "net fd00:: mask ffff::", "icmp6 port 1"),
    ],
)
def test_invalid_filters_are_rejected(text: str) -> None:
    with pytest.raises(UsageError):
        parse_filter(text.split())


@pytest.mark.parametrize(("version", "outer"), [(4, 4), (6, 6), (6, 4)])
def test_the_nic_shows_vxlan(version: int, outer: int) -> None:
    net = Segment(version=version, outer=outer)
    a = net.pod(0, 2)
    net.pod(1, 2)
    net.ping(a, "10.2.2.2")
    record = Recorder(net, 0, net.kernels[0].root, "eth0")
    net.ping(a, "10.2.2.2")
    theirs = tcpdump(bytes(record.data), "-T", "vxlan")
    ours = [line.replace("vni 1: ", "vni 1\n") for line in record.lines]
    assert "\n".join(ours).splitlines() == theirs
    assert theirs[0].endswith(": VXLAN, flags [I] (0x08), vni 1")
    printer = LinePrinter(verbose=2, links=True, all_vxlan=True)
    text = "\n".join(printer.line(frame, ethernet=True) for frame in record.frames)
    assert text.splitlines() == tcpdump(bytes(record.data), "-evvT", "vxlan")


@pytest.mark.parametrize("option", ["-v", "-vv"])
def test_bgp_is_printed_as_by_tcpdump(option: str) -> None:
    frames = [bgp_samples.frame(payload) for payload in bgp_samples.PAYLOADS]
    data = pcapng.section_header() + pcapng.interface("eth0")
    data += b"".join(pcapng.packet(0, 0, frame, outbound=True) for frame in frames)
    printer = LinePrinter(whole_numbers=True, **OPTIONS[option])
    ours = "\n".join(printer.line(frame, ethernet=True) for frame in frames)
    assert ours.splitlines() == tcpdump(data, option)


def test_tcpdump_decodes_ip_in_ip() -> None:
    net = CalicoSegment()
    a, b = net.pod(0, 2), net.pod(1, 3)
    wire, tunnel = Recorder(net, 0, "root", "eth0"), Recorder(net, 0, "root", "tunl0")
    net.ping(a, "192.168.0.67", size=8)
    lines = [line for line in tcpdump(bytes(wire.data), "-v") if not line.startswith("ARP")]
    text = " ".join(line.strip() for line in lines)
    assert "proto IPIP (4), length 56) 172.17.4.201 > 172.17.4.202: IP (tos 0x0, ttl 63" in text
    assert "192.168.0.2 > 192.168.0.67: ICMP echo request" in text
    assert "172.17.4.202 > 172.17.4.201: IP (tos 0x0, ttl 63" in text
    assert "bad cksum" not in text
    ours = "\n".join(LinePrinter(verbose=1).line(frame, ethernet=True) for frame in wire.frames)
    assert ours.splitlines() == tcpdump(bytes(wire.data), "-v")
    # The device itself has no Ethernet: bare packets.
    assert tunnel.lines

    # A stream through it: GSO packets are segmented at the NIC, and each segment is encapsulated.
    stream = Recorder(net, 0, "root", "eth0")
    listener = b.sockets.tcp_listen(0, 5001)
    connection = a.sockets.tcp_connect(Endpoint(parse_ip("192.168.0.67"), 5001))
    net.settle()
    accepted = listener.accept()
    connection.send(b"z" * 60000)
    net.advance(2)
    assert accepted.read() == b"z" * 60000
    seen = " ".join(line.strip() for line in tcpdump(bytes(stream.data), "-v"))
    assert "proto IPIP (4), length 1500)" in seen
    assert "incorrect" not in seen
    assert "bad cksum" not in seen
