"""networkstatic/iperf3, which is Debian with iperf3 as its entrypoint."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.workloads.image import ETC_FILES, Image

IMAGE: Final = Image(
    names=("networkstatic/iperf3",),
    size_bytes=30_000_000,
    entrypoint=("iperf3",),
    exposed_ports=("5201/tcp",),
    style="gnu",
    files=ETC_FILES,
    summary="iperf3, which measures throughput",
)
