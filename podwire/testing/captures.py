"""Captures the packets of a pod or node while a test does something."""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING

from podwire.agents import networks
from podwire.agents.message_parsers import cluster_parsers
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.single_error import single_error
from podwire.emulator.net.wire import pcapng
from podwire.emulator.net.wire.dissection.dissector import Dissector
from podwire.emulator.net.wire.ethernet import HEADER_LEN, IP_ETHERTYPES, ethertype
from podwire.testing.captured_packet import CapturedPacket, captured

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterator

    from podwire.agents.pod_network import Network
    from podwire.emulator.host.control.node import NodeClient


def network_class(name: str, argument: str | None) -> type[Network] | None:
    """Return the cluster's pod network, given its name and the test's ``network`` argument.

    The parsers of a network named ``FILE.py:CLASS`` are in that file, which its name never loads.
    """
    is_in_file = isinstance(argument, networks.NetworkFile) and not name.endswith(".py")
    if argument and is_in_file and os.path.exists(argument):
        return networks.load(argument)
    return networks.find(name) if name else None


@contextlib.asynccontextmanager
async def capture(
    client: NodeClient, address: str, device: str, network: type[Network] | None = None
) -> AsyncGenerator[list[CapturedPacket]]:
    """Collect the IP packets at a device of the namespace that has ``address``.

    ``network`` is the pod network, whose messages are decoded; None if it is unknown.
    """
    reader = _Reader(Dissector(cluster_parsers(network)))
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
                packets.extend(reader.packets(item["data"]))

    with single_error():  # mostly one of the test
        async with asyncio.TaskGroup() as group:
            group.create_task(collect(), name="capture")
            await listening.wait()
            try:
                yield packets
            finally:
                # The stream delivers the remaining packets and closes.
                ended.set()


class _Reader:
    """Reads the pcapng file of one interface, which arrives in parts."""

    def __init__(self, dissector: Dissector) -> None:
        self._dissector = dissector
        self._has_ethernet = True

    def packets(self, data: bytes) -> Iterator[CapturedPacket]:
        """Yield the IP packets of the next part."""
        for block in pcapng.parse_blocks(data):
            if block.type == pcapng.INTERFACE_DESCRIPTION:
                self._has_ethernet = pcapng.parse_linktype(block.body) == pcapng.LINKTYPE_ETHERNET
            elif block.type == pcapng.ENHANCED_PACKET:
                frame = pcapng.parse_packet(block.body)
                if self._has_ethernet and ethertype(frame.data) not in IP_ETHERTYPES:
                    continue
                packet = frame.data[HEADER_LEN:] if self._has_ethernet else frame.data
                yield captured(frame.timestamp_ns / 1e9, packet, frame.outbound, self._dissector)
