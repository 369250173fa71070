"""The tree of layers, for valid packets and for any bytes."""

from __future__ import annotations

import dns.message
import dns.rrset
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.message_parsers import cluster_parsers
from podwire.emulator.net.wire import arp, ethernet, ip, marked_frame, sleeve, tcp
from podwire.emulator.net.wire.dissection.dissector import Dissector
from podwire.emulator.net.wire.dissection.lines import describe
from podwire.emulator.net.wire.messages import MessageParser, ProtocolMessage
from podwire.emulator.userland.shell.commands.net.packet_text import LinePrinter
from tests.support.net import bgp_samples
from tests.support.net.ipv6_samples import rare_frames
from tests.support.net.tunnel_samples import NODES, TUNNELS, datagram


def frame(packet, ethertype=ethernet.ETHERTYPE_IPV4):
    return ethernet.Frame(bytes(6), bytes(6), ethertype, packet).emit()


def dns_response():
    response = dns.message.make_response(
        dns.message.make_query("web.", "SRV", id=1, want_dnssec=True)
    )
    response.answer.append(dns.rrset.from_text("web.", 90, "IN", "SRV", "1 2 80 a.web."))
    response.authority.append(dns.rrset.from_text("web.", 5, "IN", "SOA", "a. b. 1 2 3 4 5"))
    return response.to_wire()


def parse_hello(payload):
    """A plug-in's parser, which uses the name of a built-in layer and trusts its input."""
    return [ProtocolMessage("DNS", "hello", {"name": payload.decode()})]


PARSERS = (MessageParser("udp", 520, parse_hello), *cluster_parsers(None))
DISSECTOR = Dissector(PARSERS)
UPDATE = bgp_samples.frame(bgp_samples.BLOCK)
OPTIONS = tcp.Options(1460, 7, True, ((1, 2),), tcp.Timestamps(3, 4))
REQUEST = tcp.Tcp(4000, 80, 1, 2, tcp.ACK, 9, b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", OPTIONS)
FRAMES = (
    frame(arp.Arp(1, bytes(6), 1, bytes(6), 2).emit(), ethernet.ETHERTYPE_ARP),
    frame(ip.build(*NODES, tcp.PROTO, REQUEST.emit(*NODES))),
    frame(datagram(53, dns_response())),
    frame(datagram(520, b"a")),
    frame(ip.build(*NODES, 1, bytes((3, 3)) + bytes(6) + datagram(53, bytes(9))[:28])),
    *rare_frames(),
)


def outline(layer):
    return [(each.protocol, each.offset) for each in layer.walk()]


def test_layers_have_their_offsets_in_a_real_datagram():
    layer = DISSECTOR.datagram(marked_frame.emit(1, frame(TUNNELS["VXLAN"](UPDATE))))
    outer = [("Ethernet", 8), ("IPv4", 22), ("UDP", 42), ("VXLAN", 50)]
    assert outline(layer) == [*outer, ("Ethernet", 58), ("IPv4", 72), ("TCP", 92), ("BGP", 112)]


def test_ciphertext_is_opaque():
    layer = DISSECTOR.packet(datagram(sleeve.PORT, b"\xee" * 90))
    assert outline(layer) == [("IPv4", 0), ("UDP", 20), ("sleeve", 28), ("data", 34)]


def test_a_truncated_header_is_opaque_and_those_before_it_are_decoded():
    _, packet, rest = DISSECTOR.frame(UPDATE[:40]).walk()
    assert packet.fields["dst"] == "172.17.4.2"
    assert (rest.protocol, rest.error) == ("data", "truncated TCP header: 6 bytes of 20")


def test_only_verbose_tcpdump_prints_messages_and_it_escapes_them():
    packet = datagram(520, b"\x1b[2J")
    assert LinePrinter(PARSERS).line(packet, ethernet=False).endswith("UDP, length 4")
    text = LinePrinter(PARSERS, verbose=1).line(packet, ethernet=False)
    assert text.endswith("UDP, length 4\n\tDNS hello: name \\x1b[2J")


def test_tcpdump_invents_nothing_about_a_quote_beyond_the_snapshot_length():
    error = ip.build(*NODES, 1, bytes((3, 3)) + bytes(6) + datagram(53, bytes(9))[:28])
    printer = LinePrinter(verbose=1)
    for cut, ending in ((28, "[|icmp]"), (2, "[|udp]")):
        printer.cut = cut
        captured = error[:-cut].ljust(len(error), b"\0")
        assert printer.line(captured, ethernet=False).endswith(ending)


@st.composite
def damaged(draw, samples):
    data = bytearray(draw(samples))
    positions = st.integers(0, len(data) - 1)
    for at, value in draw(st.lists(st.tuples(positions, st.integers(0, 255)), max_size=3)):
        data[at] = value
    return bytes(data[: draw(st.none() | positions)])


def check(data):
    for layer in (DISSECTOR.frame(data), DISSECTOR.datagram(data)):
        assert describe(layer).isprintable()
        for each in layer.walk():
            assert each.summary.isprintable()
            assert each.data == data[each.offset : each.offset + each.length]
    text = LinePrinter(PARSERS, verbose=3).line(data, ethernet=True)
    assert text.replace("\n", "").replace("\t", "").isprintable()


@given(
    damaged(st.sampled_from(FRAMES))
    | damaged(st.sampled_from(bgp_samples.PAYLOADS)).map(bgp_samples.frame)
    | st.binary(max_size=80),
    st.sampled_from(list(TUNNELS)),
)
def test_any_bytes_give_printable_layers_that_match_them(data, tunnel):
    check(data)
    check(frame(TUNNELS[tunnel](data)))
