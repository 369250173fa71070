"""A command names the lost machine, even if the loss ends its connection to a node first."""

from __future__ import annotations

import asyncio
import tempfile

import pytest

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client import status

LOST = "machine b has not responded for 5 s"


async def test_a_disconnected_remote_node_is_explained_by_the_next_status(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def disconnect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(4096)
        node["lost"] = LOST
        writer.close()

    async def fetch_status(cluster: str) -> dict[str, object]:
        return {"supervisor": {}, "nodes": [dict(node)], "clients": [], "routers": []}

    monkeypatch.setattr(status, "fetch_status", fetch_status)
    with tempfile.TemporaryDirectory() as directory:
        node = {"name": "node-1", "ready": True, "remote_pid": 7, "control": f"{directory}/node"}
        async with await asyncio.start_unix_server(disconnect, node["control"]):
            with pytest.raises(PodwireError, match=f"node-1 is unreachable: {LOST}"):
                await status.node_socket("shop", "node-1")
