"""Frames between emulated and real Linux: offloaded checksums and segmentation are completed."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.host.linux.core.frames import (
    GSO_TCPV4,
    GSO_UDP_L4,
    HEADER,
    NEEDS_CSUM,
    START,
    ethernet_header,
    read_frame,
    write_frame,
)
from podwire.emulator.net.stack import gso
from podwire.emulator.net.wire import ipv4, tcp, udp

A, B = 0x0A020102, 0x0A020202
ETHERNET = ethernet_header(b"\x02\0\0\0\0\x01")
u16, u32 = st.integers(0, 0xFFFF), st.integers(0, 0xFFFFFFFF)


@st.composite
def segments(draw, min_size: int = 0, max_size: int = 3000) -> bytes:
    stamps = draw(st.none() | st.builds(tcp.Timestamps, u32, u32))
    segment = tcp.Tcp(
        *(draw(u16), draw(u16), draw(u32), draw(u32), tcp.ACK, draw(u16)),
        draw(st.binary(min_size=min_size, max_size=max_size)),
        tcp.Options(timestamps=stamps),
    )
    return ipv4.build(A, B, 6, segment.emit(A, B), ident=draw(u16), frag=ipv4.DF)


def without_checksum(packet: bytes, at: int) -> bytes:
    """The packet with only the pseudo header's sum in its field, as Linux leaves it to devices."""
    proto, length = packet[9], len(packet) - 20
    words = [int.from_bytes(packet[n : n + 2], "big") for n in range(12, 20, 2)]
    total = sum(words) + proto + length
    partial = (total & 0xFFFF) + (total >> 16)
    partial = (partial & 0xFFFF) + (partial >> 16)
    return packet[: 20 + at] + partial.to_bytes(2, "big") + packet[22 + at :]


def is_checked(packet: bytes) -> bool:
    """True if both checksums are right; both parsers raise otherwise."""
    parsed = ipv4.Ipv4.parse(packet)
    codec = tcp.Tcp if parsed.proto == 6 else udp.Udp
    return bool(codec.parse(parsed.payload, parsed.src, parsed.dst))


@given(segments())
def test_a_checksum_is_completed(packet: bytes) -> None:
    header = HEADER.pack(NEEDS_CSUM, 0, 0, 0, 34, 16)
    [sent] = read_frame(header + ETHERNET + without_checksum(packet, 16))
    assert is_checked(sent.data)
    assert (sent.gso_size, len(sent.data)) == (0, len(packet))


@given(segments(min_size=1), st.integers(1, 1500))
def test_gso_packets_stay_intact_until_they_are_segmented(packet: bytes, size: int) -> None:
    header = HEADER.pack(NEEDS_CSUM, GSO_TCPV4, 0, size, 34, 16)
    [sent] = read_frame(header + ETHERNET + without_checksum(packet, 16))
    pieces = gso.segments(sent.data, sent.gso_size) if sent.gso_size else [sent.data]
    assert all(is_checked(piece) for piece in pieces)
    start = 20 + (packet[32] >> 4) * 4
    assert b"".join(piece[start:] for piece in pieces) == packet[start:]


@given(st.binary(min_size=1, max_size=3000), st.integers(1, 1400), u16)
def test_datagrams_sent_as_one_are_segmented(data: bytes, size: int, ident: int) -> None:
    packet = ipv4.build(A, B, 17, udp.Udp(5, 6, data).emit(A, B), ident=ident)
    header = HEADER.pack(NEEDS_CSUM, GSO_UDP_L4, 0, size, 34, 6)
    pieces = [sent.data for sent in read_frame(header + ETHERNET + packet)]
    assert all(is_checked(piece) for piece in pieces)
    payloads = [udp.Udp.parse(piece[20:], A, B).payload for piece in pieces]
    assert b"".join(payloads) == data
    assert all(len(payload) == size for payload in payloads[:-1])


@given(segments(min_size=1), st.integers(0, 1500))
def test_written_frames_have_the_correct_offload_header(packet: bytes, size: int) -> None:
    """A real kernel reads frames as this side does: the same header, the same work left over."""
    frame = b"".join(write_frame(packet, size, ETHERNET))
    [sent] = read_frame(frame)
    flags, kind, head, gso_size, _, _ = HEADER.unpack_from(frame)
    assert sent.gso_size == gso_size
    assert (kind == GSO_TCPV4) == bool(gso_size)
    if gso_size:
        assert head == 14 + 20 + (packet[32] >> 4) * 4
        assert flags == NEEDS_CSUM
        assert frame[START:][:36] == packet[:36]
    else:
        assert is_checked(sent.data)


@given(st.binary(max_size=120), st.sampled_from([0, GSO_TCPV4, GSO_UDP_L4]), u16, u16, u16)
def test_no_frame_raises(data: bytes, kind: int, size: int, start: int, offset: int) -> None:
    packet = ipv4.build(A, B, 17, data)
    for frame in (data, HEADER.pack(1, kind, 0, size, start, offset) + ETHERNET + packet):
        for sent in read_frame(frame):
            ipv4.validate(sent.data)
