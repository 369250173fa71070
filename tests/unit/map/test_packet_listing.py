"""The lines of the map's packet list, from frames that are built by hand."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.map.core.packets import listing
from podwire.emulator.map.core.packets.neighbors import Neighbors, Sockets
from podwire.emulator.map.core.packets.points import CapturePoint
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.topology import Address, Interface, Machine, Topology, mac_of
from podwire.emulator.net.wire import ethernet, ipip, ipv4, pcapng, udp
from podwire.emulator.net.wire.messages import MessageParser, ProtocolMessage

A, B, SERVER = (parse_ip(f"172.17.4.{host}") for host in (1, 2, 3))
TOPOLOGY = Topology(
    tuple(
        Machine(name, "node", (Interface("eth0", mac_of(ip), 1500, (Address(ip, 24),), "lan"),))
        for name, ip in {"a": A, "b": B, "server": SERVER}.items()
    )
)
SOCKETS = {"a": Sockets("127.0.0.1", 1000, 1001), "b": Sockets("127.0.0.2", 2000, 2001)}


def datagram(src, dst, port=9, payload=bytes(30)):
    return ipv4.build(src, dst, ipv4.UDP, udp.Udp(5000, port, payload).emit(src, dst))


def frame(src, dst, packet=None):
    payload = datagram(src, dst) if packet is None else packet
    return ethernet.Frame(mac_of(dst), mac_of(src), ethernet.ETHERTYPE_IPV4, payload).emit()


def capture(peer="", parsers=(), linktype=pcapng.LINKTYPE_ETHERNET):
    """Begin a capture at the machine "a"; return a function from frames to their line."""
    lines = listing.Listing(Neighbors(CapturePoint("a", "eth0", peer), TOPOLOGY, SOCKETS), parsers)
    header = pcapng.section_header() + pcapng.interface("eth0", linktype=linktype)
    lines.line_of({"data": header, "listening": "eth0", "vxlan_port": 4789})

    def line_of(*frames, at=0.0, dropped=0):
        blocks = [pcapng.packet(0, at, each, outbound=each[6:12] == mac_of(A)) for each in frames]
        return lines.line_of({"data": b"".join(blocks), "dropped": dropped})

    return line_of


@pytest.mark.parametrize(
    ("src", "dst", "port", "summary"),
    [
        (A, B, 4789, "127.0.0.1 > 127.0.0.2:2000"),
        (A, B, 8472, "127.0.0.1 > 127.0.0.2:2001"),
        (B, A, 4789, "127.0.0.2 > 127.0.0.1:1000"),
        (A, SERVER, 4789, "02:42:ac:11:04:01 > 02:42:ac:11:04:03"),
    ],
)
def test_the_outermost_layer_is_the_real_datagram_if_there_is_one(src, dst, port, summary):
    (packet,) = capture()(frame(src, dst, datagram(src, dst, port)))["packets"]
    assert packet["layers"][0]["summary"] == summary


def test_a_link_has_the_frames_of_its_two_ends():
    def broadcast(src):
        return b"\xff" * 6 + frame(src, 0)[6:]

    line_of = capture(peer="b")
    assert len(line_of(frame(A, B), frame(B, A), broadcast(A), broadcast(B))["packets"]) == 4
    assert line_of(frame(A, SERVER), frame(SERVER, A), broadcast(SERVER)) is None


@pytest.mark.parametrize(
    ("protocol", "header", "columns"),
    [
        (ipip.PROTO, b"", ("172.17.4.3", "UDP", "IP in IP")),
        (ipv4.ICMP, b"\x03\x03" + bytes(6), ("172.17.4.1", "ICMP", "")),
    ],
)
def test_a_row_describes_a_tunneled_packet_but_not_a_quoted_one(protocol, header, columns):
    outer = ipv4.build(A, B, protocol, header + datagram(SERVER, B))
    (packet,) = capture(linktype=pcapng.LINKTYPE_RAW)(outer)["packets"]
    assert (packet["src"], packet["protocols"][-1], packet["tunnel"]) == columns


@pytest.mark.parametrize(("limit", "value"), [("MAX_PACKETS_PER_S", 2), ("MAX_BYTES_PER_S", 150)])
def test_packets_beyond_the_rate_are_counted_with_the_dropped_ones(monkeypatch, limit, value):
    monkeypatch.setattr(listing, limit, value)
    line_of = capture()
    lines = [line_of(*[frame(A, B)] * 3, at=at, dropped=10) for at in (0, 0.5, 1)]
    assert [(len(line["packets"]), line["skipped"]) for line in lines] == [(2, 11), (0, 3), (2, 1)]


def test_too_many_messages_are_counted():
    parser = MessageParser("udp", 9, lambda _: [ProtocolMessage("RIP", "request")] * 500)
    (packet,) = capture(parsers=[parser])(frame(A, B))["packets"]
    assert packet["protocols"] == ["Ethernet", "IPv4", "UDP", "RIP"]
    assert packet["layers"][-1]["summary"] == "403 more layers"


@given(st.integers(0, 60), st.binary(max_size=40))
def test_a_damaged_frame_is_listed(kept, rest):
    damaged = frame(A, B, datagram(A, B, 4789))[:kept] + rest
    (packet,) = capture()(damaged)["packets"]
    assert packet["length"] == len(damaged)


@pytest.mark.parametrize(
    ("query", "error"),
    [({"layers": ["wire"]}, "unknown parameter"), ({"peer": ["b"], "pod": ["x"]}, "combined")],
)
def test_a_parameter_without_an_effect_is_rejected(query, error):
    with pytest.raises(ValueError, match=error):
        CapturePoint.from_query({"packets": ["a"], **query})
