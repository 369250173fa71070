"""The faults of a search excuse a program's exits, as those of an ordinary test do."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual", nodes=2, dns=True, explore=6)
async def test_a_program_that_exits_at_each_fault_passes_a_search(podwire_cluster: Cluster) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            while line := await reader.readline():
                writer.write(line)

    async def client() -> None:
        reader, writer = await asyncio.wait_for(asyncio.open_connection("echo", 7), 3)
        with contextlib.closing(writer):
            while True:
                writer.write(b"ping\n")
                await asyncio.wait_for(reader.readexactly(5), 3)
                await asyncio.sleep(0.5)

    async with (
        podwire_cluster.serve(echo, name="echo", port=7),
        podwire_cluster.serve(client, name="client"),
        podwire_cluster.chaos(),
    ):
        await asyncio.sleep(10)
