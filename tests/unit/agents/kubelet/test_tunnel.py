"""The kubelet's tunnel into the emulated network, for connections of the API server."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import aiohttp

from tests.support.cluster.kubelet_world import NGINX, node

if TYPE_CHECKING:
    from pathlib import Path


async def test_a_tunnel_carries_bytes_to_a_pod_or_reports_why_it_cannot(tmp_path: Path) -> None:
    headers = {"Authorization": "Bearer secret"}
    async with node(tmp_path) as world, aiohttp.ClientSession(headers=headers) as session:
        world.create("web", NGINX)
        address = await world.running("web")

        async def refused(path: str, **more: str) -> tuple[int, str]:
            async with session.get(world.url(path), headers=more) as answer:
                return answer.status, await answer.text()

        upgrade = {"Connection": "Upgrade", "Upgrade": "tcp"}
        told = f"dial tcp {address}:81: connect: connection refused"
        assert await refused(f"/tunnel/{address}/81", **upgrade) == (503, told)
        assert (await refused(f"/tunnel/{address}/80"))[0] == 400
        assert (await refused(f"/tunnel/{address}/80", Authorization="Bearer x"))[0] == 401
        parts = urlsplit(world.url(f"/tunnel/{address}/80"))
        reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
        head = {"Host": parts.netloc, **headers, **upgrade}
        lines = [f"GET {parts.path} HTTP/1.1", *(f"{k}: {v}" for k, v in head.items()), "", ""]
        writer.write("\r\n".join(lines).encode())
        async with asyncio.timeout(60):
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            # The pod closes its connection, which closes this one.
            assert b"Welcome to nginx!" in await reader.read()
        writer.close()
