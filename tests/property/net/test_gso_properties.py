"""Segmenting and coalescing TCP: every segment is valid, and together they equal the original."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.net.addr import V6
from podwire.emulator.net.stack import gso
from podwire.emulator.net.wire import ip, ipv4, tcp, udp, vxlan

u16, u32 = st.integers(0, 0xFFFF), st.integers(0, 0xFFFFFFFF)
ENDS = st.sampled_from([(0x0A020102, 0x0A020202), (V6 | 0xFD << 120 | 2, V6 | 0xFD01 << 112 | 3)])


def parse(data: bytes, *, verify: bool = True) -> tuple[tuple[int, ...], tcp.Tcp]:
    """Return the constant fields of the IP header, and the segment."""
    assert ip.validate(data) == data
    fields = at, _, _, _, src, dst = ip.fields(data)
    return (*fields, ip.tos_of(data)), tcp.Tcp.parse(data[at:], src, dst, verify=verify)


@st.composite
def super_segments(draw) -> tuple[bytes, int]:
    stamps = draw(st.none() | st.builds(tcp.Timestamps, u32, u32))
    segment = tcp.Tcp(
        *(draw(u16), draw(u16), draw(u32), draw(u32)),
        draw(st.sampled_from([tcp.ACK, tcp.ACK | tcp.PSH, tcp.ACK | tcp.FIN | tcp.PSH])),
        draw(u16),
        draw(st.binary(min_size=1, max_size=4000)),
        tcp.Options(timestamps=stamps),
    )
    ends, ttl = draw(ENDS), draw(st.integers(1, 255))
    packet = ip.build(
        *ends, 6, segment.emit(*ends), ident=draw(u16), frag=ipv4.DF, ttl=ttl, tos=ttl
    )
    return packet, draw(st.integers(1, 1500))


@given(super_segments(), st.data())
def test_a_part_has_the_same_segments(given_: tuple[bytes, int], chosen: st.DataObject) -> None:
    data, size = given_
    pieces = gso.segments(data, size)
    assert gso.segment_sizes(data, size) == [*map(len, pieces)]
    first = chosen.draw(st.integers(0, len(pieces) - 1))
    stop = chosen.draw(st.integers(first + 1, len(pieces)))
    part, gso_size = gso.part(data, size, first, stop)
    assert (gso.segments(part, gso_size) if gso_size else [part]) == pieces[first:stop]


@given(super_segments(), st.binary(max_size=22))
def test_segments_are_valid_and_add_up(given_: tuple[bytes, int], prefix: bytes) -> None:
    data, size = given_
    whole, segment = parse(data)
    pieces = gso.segments(data, size, prefix)
    seq, body = segment.seq, b""
    for number, piece in enumerate(pieces):
        assert piece.startswith(prefix)
        header, part = parse(piece[len(prefix) :])
        last = number == len(pieces) - 1
        assert header == whole
        if not ip.is_ipv6(data):
            assert ipv4.ident_of(piece[len(prefix) :]) == (ipv4.ident_of(data) + number) & 0xFFFF
        assert part.seq == seq
        assert part.flags == (segment.flags if last else segment.flags & ~(tcp.FIN | tcp.PSH))
        assert (part.ack, part.window, part.options) == (
            *(segment.ack, segment.window, segment.options),
        )
        assert len(part.payload) == size or last
        seq = (seq + len(part.payload)) & 0xFFFFFFFF
        body += part.payload
    assert body == segment.payload


@given(super_segments())
def test_coalescing_undoes_segmentation(given_: tuple[bytes, int]) -> None:
    data, size = given_
    pieces = gso.segments(data, size)
    at = ip.header_length(data)
    header_len = at + tcp.header_length(data, at)
    first = pieces[0][:header_len]
    again = gso.joined(first, [p[header_len:] for p in pieces], pieces[-1][at + 13])
    assert again[:at] == data[:at]
    assert parse(again, verify=False) == parse(data)


@given(super_segments(), ENDS)
def test_outer_udp_checksums_are_valid(given_: tuple[bytes, int], ends: tuple[int, int]) -> None:
    data, size = given_
    frame = vxlan.header(7) + bytes(range(12)) + ip.ethertype_of(data).to_bytes(2)
    outer = ip.build(*ends, 17, udp.build(*ends, 40000, 8472, frame + data))
    found = [
        ip.validate(each)[ip.header_length(each) :] for each in gso.outer_segments(outer, size)
    ]
    assert found == [
        udp.build(*ends, 40000, 8472, each) for each in gso.segments(data, size, frame)
    ]


@given(super_segments(), st.data())
def test_segments_that_belong_together_are_found(
    given_: tuple[bytes, int], data: st.DataObject
) -> None:
    whole, size = given_
    pieces = gso.segments(whole, size)
    # Another packet, a lost one or a damaged one is between them.
    stranger = ip.build(*data.draw(ENDS), 17, b"x" * data.draw(st.integers(0, 50)))
    damaged = pieces[0][:-1] + bytes((pieces[0][-1] ^ 1,))
    at = data.draw(st.integers(0, len(pieces)))
    other = data.draw(st.sampled_from([[], [stranger], [damaged]]))
    packets = pieces[:at] + other + pieces[at:]
    result = gso.coalesce(packets)
    again = []
    for packet, gso_size in result:
        again += gso.segments(packet, gso_size) if gso_size else [packet]
    assert [packet[20:] for packet in again] == [packet[20:] for packet in packets]
    if not other and parse(whole)[1].flags == tcp.ACK:
        assert len(result) == 1
