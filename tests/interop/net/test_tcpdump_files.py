"""``tcpdump -r`` prints what the real tcpdump prints, for the files that either of them wrote."""

from __future__ import annotations

import os
import shutil
import struct
import subprocess
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import pcapng
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.joined_kernels import Segment
from tests.support.net.kernel_timers import KernelTimers
from tests.support.programs.shells import memory, place

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.skipif(shutil.which("tcpdump") is None, reason="tcpdump is not installed")


def real(data: bytes, *options: str) -> tuple[int, bytes, str]:
    result = subprocess.run(
        ["tcpdump", "-nr", "-", *options],
        input=data,
        capture_output=True,
        timeout=60,
        check=False,
        env={**os.environ, "TZ": "UTC"},
    )
    return result.returncode, result.stdout, result.stderr.decode()


async def emulated(data: bytes, script: str) -> tuple[int, bytes, str]:
    ctx = place(memory(), data)
    KernelTimers(ctx.kernel)
    ctx.ns.link_set("lo", up=True)
    status = await run_command(ctx, ["sh", "-c", script])
    return status, bytes(ctx.stdout.data), ctx.stderr.text


async def assert_same(data: bytes, options: str = "") -> None:
    assert await emulated(data, f"tcpdump -nr - {options}") == real(data, *options.split())


@pytest.fixture(scope="module")
def capture() -> bytes:
    """ARP, ICMP, UDP and TCP, in a file that the real tcpdump wrote."""
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    blocks = [pcapng.section_header(), pcapng.interface("eth0")]

    def add(_: float, frame: bytes, outbound: bool) -> None:
        blocks.append(pcapng.packet(0, 1000 + len(blocks) / 7, frame, outbound=outbound))

    net.kernels[0].capture(a, "eth0", add)
    net.ping(a, "10.2.2.2")
    a.sockets.udp_bind(0, 0, Endpoint(net.ip("10.2.2.2"), 9999)).send(b"closed")
    b.sockets.tcp_listen(0, 5001)
    connection = a.sockets.tcp_connect(Endpoint(net.ip("10.2.2.2"), 5001))
    net.settle()
    connection.send(b"hello" * 100)
    net.advance(1)
    return real(b"".join(blocks), "--nano", "-w", "-")[1]


def rewritten(data: bytes, order: str, snapshot: int) -> Iterator[bytes]:
    yield struct.pack(f"{order}IHHiIII", *struct.unpack_from("<IHHiI", data), snapshot, 1)
    at = 24
    while at < len(data):
        seconds, fraction, size, length = struct.unpack_from("<IIII", data, at)
        kept = data[at + 16 :][: min(size, snapshot)]
        yield struct.pack(f"{order}IIII", seconds, fraction, len(kept), length) + kept
        at += 16 + size


@pytest.mark.parametrize(
    "options",
    [
        *("", "-tt", "-ttt", "-tttt", "-ttttt", "--nano", "--nano -ttt", "-ev", "-X", "-xx", "-q"),
        *("-c 2 icmp", "--number tcp port 5001", "greater 100", "inbound", "-w - icmp"),
        *("--nano -w -", "-B 4096 -bHOu -M x -j host -Z nobody", "-B 0", "-C 1 -G 5 -W 2 -z gzip"),
    ],
)
async def test_options_and_filters(capture: bytes, options: str) -> None:
    await assert_same(capture, options)


@pytest.mark.parametrize("size", [0, 3, 24, 30, 50, 200, -1])
async def test_a_truncated_file(capture: bytes, size: int) -> None:
    await assert_same(capture[:size])


async def test_a_file_of_another_format() -> None:
    await assert_same(b"this is not a capture file")


@pytest.mark.parametrize(("order", "snapshot"), [(">", 65535), ("<", 96), ("<", 10), ("<", 20)])
async def test_byte_orders_and_snapshot_lengths(capture: bytes, order: str, snapshot: int) -> None:
    await assert_same(b"".join(rewritten(capture, order, snapshot)), "-e" * (snapshot > 90))


async def test_no_snapshot_length_yields_invented_fields(capture: bytes) -> None:
    complete = real(capture, "-S")[1].splitlines()
    for snapshot in range(1, 100):
        data = b"".join(rewritten(capture, "<", snapshot))
        lines = (await emulated(data, "tcpdump -Snr -"))[1].splitlines()
        for line, expected in zip(lines, complete, strict=True):
            assert line == expected or b"[|" in line, snapshot
            assert b"0.0.0.0" not in line


@pytest.mark.parametrize("options", ["-i lo", "-i any", "-i any -y LINUX_SLL", "-i any -s 96"])
async def test_files_that_the_emulated_tcpdump_wrote(options: str) -> None:
    script = f"tcpdump {options} -c 2 -w - & ping -i 0.01 -c 5 127.0.0.1 > /dev/null; wait"
    _, data, _ = await emulated(b"", script)
    assert real(data)[1].count(b"ICMP echo") == 2
    for reading in ("", "-e", "-xx", "inbound"):
        await assert_same(data, reading)
