"""JSON is pretty-printed for people who use the API with curl."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import aiohttp

from tests.support.apiserver.api_servers import TOKEN, api_server

if TYPE_CHECKING:
    from pathlib import Path


async def test_json_is_indented_only_for_human_clients(tmp_path: Path) -> None:
    async with (
        api_server(tmp_path) as server,
        aiohttp.ClientSession(
            server.url,
            connector=aiohttp.TCPConnector(ssl=False),
            headers={"Authorization": f"Bearer {TOKEN}"},
        ) as session,
    ):

        async def text(path: str, agent: str) -> str:
            async with session.get(path, headers={"User-Agent": agent}) as answer:
                return await answer.text()

        place = "/api/v1/namespaces/default"
        plain = await text(place, "kubectl/v1.32")
        read = await text(place, "curl/8.5.0")
        assert "\n" not in plain.rstrip()
        assert read.startswith('{\n  "kind": "Namespace",\n  "apiVersion": "v1",\n')
        assert json.loads(read) == json.loads(plain)
        assert await text(f"{place}?pretty=false", "curl/8.5.0") == plain
        assert await text(f"{place}?pretty=true", "kubectl/v1.32") == read
        assert '\n  "reason": "NotFound",\n' in await text(f"{place}/pods/x", "curl/8.5.0")
