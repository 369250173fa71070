"""The lines of the map's packet list, from frames that are built by hand."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents import networks
from podwire.agents.gossip.core.membership import PORT as GOSSIP_PORT
from podwire.agents.gossip.core.messages import Ping, Suspect, emit_message
from podwire.agents.message_parsers import cluster_parsers
from podwire.agents.weave.core.mesh.sleeve import HEARTBEAT_SIZE
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.topology import Address, Interface, Machine, Topology, mac_of
from podwire.emulator.net.wire import ethernet, ipip, ipv4, pcapng, sleeve, tcp, udp
from podwire.emulator.net.wire.messages import MessageParser, ProtocolMessage
from podwire.map.core.packets import listing, retransmissions
from podwire.map.core.packets.neighbors import Neighbors, Sockets
from podwire.map.core.packets.points import CapturePoint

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
    lines.line_of({"data": header, "listening": "eth0", "vxlan_port": 4789}, {})

    def line_of(*frames, at=0.0, dropped=0):
        blocks = [pcapng.packet(0, at, each, outbound=each[6:12] == mac_of(A)) for each in frames]
        return lines.line_of({"data": b"".join(blocks), "dropped": dropped}, {"172.17.4.1": "a"})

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


def segment(seq=100, payload=b"0123456789", flags=tcp.ACK, port=9, **header):
    data = tcp.Tcp(5000, port, seq, 1, flags, 1000, payload).emit(A, SERVER)
    return ipv4.build(A, SERVER, ipv4.TCP, data, **header)


def sent(**fields):
    return frame(A, B, segment(**fields))


def tunneled(src, dst, **fields):
    return frame(src, dst, ipv4.build(src, dst, ipip.PROTO, segment(**fields)))


@pytest.mark.parametrize(
    ("first", "second", "is_retransmission"),
    [
        pytest.param(sent(ident=1), sent(ident=2), True, id="same bytes"),
        pytest.param(sent(), sent(), True, id="sender without identifiers"),
        pytest.param(sent(), sent(seq=109), True, id="last byte"),
        pytest.param(sent(), sent(seq=91), True, id="first byte"),
        pytest.param(sent(seq=2**32 - 5), sent(seq=0), True, id="wrapped"),
        pytest.param(*[sent(payload=b"", flags=tcp.SYN)] * 2, True, id="SYN"),
        pytest.param(tunneled(A, B, ident=1), tunneled(A, B, ident=2), True, id="tunnel"),
        pytest.param(tunneled(A, B, ident=1), tunneled(A, SERVER, ident=2), True, id="detour"),
        pytest.param(sent(), sent(seq=110), False, id="next"),
        pytest.param(sent(), sent(seq=90), False, id="reordered"),
        pytest.param(sent(), sent(port=10), False, id="other connection"),
        pytest.param(sent(payload=b""), sent(payload=b""), False, id="ACK"),
        pytest.param(sent(ttl=64), sent(ttl=63), False, id="forwarded"),
        pytest.param(sent(), tunneled(A, B), False, id="encapsulated"),
        pytest.param(tunneled(B, A), tunneled(A, SERVER, ttl=63), False, id="relayed"),
    ],
)
def test_a_segment_is_marked_if_it_was_sent_again(first, second, is_retransmission):
    packets = capture()(first, second)["packets"]
    assert [each["is_retransmission"] for each in packets] == [False, is_retransmission]


@pytest.mark.parametrize(
    ("limit", "other"), [("MAX_FLOWS", sent(port=10)), ("MAX_SEGMENTS", sent(seq=500))]
)
def test_the_oldest_segments_are_forgotten(monkeypatch, limit, other):
    monkeypatch.setattr(retransmissions, limit, 1)
    packets = capture()(sent(), sent(), other, sent())["packets"]
    assert [each["is_retransmission"] for each in packets] == [False, True, False, False]


def gossip(message):
    return frame(A, B, datagram(A, B, GOSSIP_PORT, emit_message(message)))


def bfd(state):
    return frame(A, B, datagram(A, B, 3784, bytes([0x20, state << 6]) + bytes(22)))


KEEPALIVE = b"\xff" * 16 + b"\x00\x13\x04"
END_OF_RIB = b"\xff" * 16 + b"\x00\x17\x02" + bytes(4)


@pytest.mark.parametrize(
    ("captured", "is_routine", "marks"),
    [
        (gossip(Ping(5, "b", is_link_test=True)), True, ["link-test"]),
        (gossip(Suspect(7, "a", "c")), False, []),
        (sent(port=179, payload=KEEPALIVE), True, []),
        (sent(port=179, payload=KEEPALIVE + END_OF_RIB), False, ["+ UPDATE"]),
        (sent(port=179, payload=b""), True, []),
        (sent(port=179, payload=b"", flags=tcp.RST), False, []),
        (sent(port=80, payload=b""), False, []),
        (bfd(3), True, ["Up"]),
        (bfd(1), False, ["Down"]),
    ],
)
def test_probes_without_news_are_routine(captured, is_routine, marks):
    (packet,) = capture(parsers=cluster_parsers(None))(captured)["packets"]
    assert (packet["is_routine"], packet["marks"]) == (is_routine, marks)


def test_routine_probes_leave_room_for_the_other_packets_of_a_second():
    line = capture()(*[bfd(3)] * 300, bfd(1))
    assert (line["packets"][-1]["marks"], line["skipped"]) == (["Down"], 200)


def test_a_heartbeat_of_weave_is_between_the_ends_of_its_tunnel():
    one, two = mac_of(A), mac_of(B)
    payload = one + sleeve.MeshFrame(one, two, bytes(HEARTBEAT_SIZE)).emit()
    heartbeat = ipv4.build(A, B, ipv4.UDP, udp.Udp(sleeve.PORT, sleeve.PORT, payload).emit(A, B))
    line_of = capture(parsers=cluster_parsers(networks.find("weave")))
    (packet,) = line_of(frame(A, B, heartbeat))["packets"]
    assert (packet["src_name"], packet["dst_name"], packet["dst"]) == ("a", "", "172.17.4.2")
    assert packet["is_routine"]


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
