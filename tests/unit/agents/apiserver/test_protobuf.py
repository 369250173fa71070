"""Objects that clients written in Go send as protobuf."""

from __future__ import annotations

from podwire.agents.apiserver.protocol.protobuf import MAGIC, protobuf_decoder


def field(number: int, value: bytes) -> bytes:
    return bytes([number << 3 | 2, len(value)]) + value


def varint(number: int, value: int) -> bytes:
    out = bytearray([number << 3])
    value &= (1 << 64) - 1
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    return bytes([*out, value])


def test_times_have_years_of_four_digits() -> None:
    seconds = -62_135_596_798  # two seconds after Go's zero time
    taken = field(3, varint(1, seconds) + varint(2, 5000))
    renewed = field(4, varint(1, 0))
    meta = field(1, b"coordination.k8s.io/v1") + field(2, b"Lease")
    data = MAGIC + field(1, meta) + field(2, field(2, taken + renewed))
    lease = protobuf_decoder().decode(data, "coordination.v1.Lease")
    assert lease["spec"] == {
        "acquireTime": "0001-01-01T00:00:02.000005Z",
        "renewTime": "1970-01-01T00:00:00.000000Z",
    }
