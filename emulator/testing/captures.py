"""Captures the packets of a pod or node while a test does something."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.single_error import single_error
from podwire.emulator.net.wire import pcapng
from podwire.emulator.net.wire.ethernet import HEADER_LEN, IP_ETHERTYPES, ethertype
from podwire.emulator.testing.observed import CapturedPacket

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.host.control.node import NodeClient


@contextlib.asynccontextmanager
async def capture(
    client: NodeClient, address: str, device: str
) -> AsyncGenerator[list[CapturedPacket]]:
    """Collect the IP packets at a device of the namespace that has ``address``."""
    packets: list[CapturedPacket] = []
    listening, ended = asyncio.Event(), asyncio.Event()
    spaces = await client.netns()
    found = next((space for space in spaces if address in space["addresses"]), None)
    if found is None or device not in found["devices"]:
        devices = ", ".join(found["devices"]) if found else "none"
        raise UsageError(f"{address}: no interface {device!r} (available: {devices})")

    async def end() -> AsyncGenerator[object]:
        await ended.wait()
        yield "end"

    async def collect() -> None:
        stream = client.capture(found["name"], device, stop=end())
        async with contextlib.aclosing(stream):
            async for item in stream:
                listening.set()
                packets.extend(_packets(item["data"]))

    with single_error():  # mostly one of the test
        async with asyncio.TaskGroup() as group:
            group.create_task(collect(), name="capture")
            await listening.wait()
            try:
                yield packets
            finally:
                # The stream delivers the remaining packets and closes.
                ended.set()


def _packets(data: bytes) -> list[CapturedPacket]:
    """The IP packets in a part of a pcapng file."""
    found = []
    for block in pcapng.parse_blocks(data):
        if block.type != pcapng.ENHANCED_PACKET:
            continue
        frame = pcapng.parse_packet(block.body)
        if ethertype(frame.data) in IP_ETHERTYPES:
            packet = frame.data[HEADER_LEN:]
            found.append(CapturedPacket(frame.timestamp_ns / 1e9, packet, frame.outbound))
    return found
