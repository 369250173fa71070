"""Real tshark judges the dissector, on generated frames and on captures of the pod networks."""

from __future__ import annotations

from podwire.emulator.net.wire import pcapng
from tests.support.net import tshark
from tests.support.net.random_frames import RandomFrames

pytestmark = tshark.needs_tshark


def capture_file(frames) -> bytes:
    blocks = (pcapng.packet(0, 0, frame, outbound=True) for frame in frames)
    return pcapng.section_header() + pcapng.interface("eth0") + b"".join(blocks)


def test_each_field_of_generated_frames_has_tsharks_value() -> None:
    source = RandomFrames(1)
    assert tshark.compare(capture_file(source.frame() for _ in range(600))) == tshark.FIELDS
