"""``tcpdump -r`` survives damaged files, and ``-w`` rotates without losing packets."""

from __future__ import annotations

import contextlib
import struct

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.ipv6_samples import rare_frames
from tests.support.net.joined_kernels import Segment
from tests.support.programs.shells import memory, place


def sample_frames() -> list[bytes]:
    net, frames = Segment(), [*rare_frames()]
    a = net.pod(0, 2)
    net.pod(1, 2)
    for ns in (a, net.kernels[0].root):
        net.kernels[0].capture(ns, "eth0", lambda _, frame, __: frames.append(bytes(frame)))
    net.ping(a, "10.2.2.2")
    net.ping(a, "10.2.2.2", ttl=1)
    return frames


FRAMES = sample_frames()


def header(link_type: int = 1) -> bytes:
    return struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, 65535, link_type)


def record(frame: bytes, length: int) -> bytes:
    return struct.pack("<IIII", 1, 2, len(frame), length) + frame


def run(data: bytes, script: str) -> tuple[int, str]:
    async def scenario() -> tuple[int, str]:
        ctx = place(memory(), data)
        ctx.cwd = "/dst"
        return await run_command(ctx, ["sh", "-c", script]), ctx.stdout.text

    with contextlib.closing(SimLoop()) as loop:
        return loop.run_until_complete(scenario())


@st.composite
def damaged_files(draw: st.DrawFn) -> bytes:
    link_type = draw(st.sampled_from([1, 1, 101, 113, 276]))
    frame = draw(st.sampled_from(FRAMES))
    kind, packet = frame[12:14], frame[14:]
    links = {1: frame[:14], 101: b"", 113: bytes(14) + kind, 276: kind + bytes(18)}
    data = bytearray(links[link_type] + packet)
    for at, value in draw(st.lists(st.tuples(st.integers(0, 99), st.integers(0, 255)), max_size=3)):
        data[at % len(data)] = value
    length = draw(st.sampled_from([len(data), len(data), 0, 2**32 - 1]))
    return header(link_type) + record(bytes(data[: draw(st.integers(0, 200))]), length)


@given(damaged_files(), st.sampled_from(["", "-evvv", "-qA", "-T vxlan -X"]))
def test_every_packet_gets_a_line(data: bytes, options: str) -> None:
    status, output = run(data, f"tcpdump {options} -r - 'not port 7 or port 7'")
    assert (status, output[:15]) == (0, "00:00:01.000002")


def test_files_rotate_by_size() -> None:
    data = header() + record(bytes(60000), 60000) * 40
    sizes = "for f in *; do echo $f $(tcpdump -qr $f | grep -c ^00:); done"
    assert run(data, f"tcpdump -r - -C 1 -w f; {sizes}") == (0, "f 17\nf1 17\nf2 6\n")
    assert run(data, f"tcpdump -r - -C 1 -W 2 -w f; {sizes}") == (0, "f0 6\nf1 17\n")
