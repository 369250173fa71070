"""What browsers need of the API server: WebSockets, and the dashboard's files."""

from __future__ import annotations

import asyncio
import json
import ssl
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from podwire.agents.apiserver.dashboard.files import FOLDERS, MEDIA_TYPES
from tests.support.apiserver.api_servers import TOKEN, api_server, kubelet

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from tests.support.apiserver.api_servers import RunningApiServer

MAPS = "/api/v1/namespaces/default/configmaps"


def session_with(world: RunningApiServer, **headers: str) -> aiohttp.ClientSession:
    context = ssl.create_default_context(cafile=world.pki.ca)
    connector = aiohttp.TCPConnector(ssl=context)
    return aiohttp.ClientSession(world.url, connector=connector, headers=headers)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[RunningApiServer]:
    async with api_server(tmp_path) as world:
        yield world


@pytest.fixture
async def session(world: RunningApiServer) -> AsyncIterator[aiohttp.ClientSession]:
    async with session_with(world, Authorization=f"Bearer {TOKEN}") as session:
        yield session


async def make(session: aiohttp.ClientSession, path: str, **body: Any) -> Any:
    async with session.post(path, json=body) as answer:
        assert answer.status == 201
        return await answer.json()


async def test_a_watch_over_websocket_has_one_message_for_each_event(
    session: aiohttp.ClientSession,
) -> None:
    made = await make(session, MAPS, metadata={"name": "before"}, data={"text": "one\ntwo"})
    version = made["metadata"]["resourceVersion"]
    async with session.ws_connect(f"{MAPS}?watch=1&fieldSelector=metadata.name!=x") as socket:
        first = json.loads(await socket.receive_str(timeout=60))
        while first["object"]["metadata"]["name"] != "before":
            first = json.loads(await socket.receive_str(timeout=60))
        assert (first["type"], first["object"]["data"]) == ("ADDED", {"text": "one\ntwo"})
        await make(session, MAPS, metadata={"name": "after"})
        second = json.loads(await socket.receive_str(timeout=60))
        assert second["object"]["metadata"]["name"] == "after"
    async with session.ws_connect(f"{MAPS}?watch=1&resourceVersion={version}") as socket:
        resumed = json.loads(await socket.receive_str(timeout=60))
        assert resumed["object"]["metadata"]["name"] == "after"


async def test_a_websocket_watch_closes_when_the_server_stops(tmp_path: Path) -> None:
    async with api_server(tmp_path) as world:
        session = session_with(world, Authorization=f"Bearer {TOKEN}")
        socket = await session.ws_connect(f"{MAPS}?watch=1&fieldSelector=metadata.name=x")
    async with session, asyncio.timeout(60):
        assert (await socket.receive()).type in (aiohttp.WSMsgType.CLOSE, aiohttp.WSMsgType.CLOSED)


async def test_logs_come_over_websocket_as_bytes(
    world: RunningApiServer, session: aiohttp.ClientSession
) -> None:
    async with kubelet(world.pki) as (fake, port):
        fake.log = b"\xff one\n"
        address = {"podwire.dev/underlay": "127.0.0.1"}
        node = await make(session, "/api/v1/nodes", metadata={"name": "n", "annotations": address})
        node["status"] = {"daemonEndpoints": {"kubeletEndpoint": {"Port": port}}}
        async with session.put("/api/v1/nodes/n/status", json=node) as answer:
            assert answer.status == 200
        pods = "/api/v1/namespaces/default/pods"
        spec = {"nodeName": "n", "containers": [{"name": "c", "image": "nginx"}]}
        await make(session, pods, metadata={"name": "web"}, spec=spec)
        async with session.ws_connect(f"{pods}/web/log?follow=true") as socket:
            assert await socket.receive_bytes(timeout=60) == b"\xff one\n"
            assert (await socket.receive(timeout=60)).type is aiohttp.WSMsgType.CLOSE
        with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
            await session.ws_connect(f"{pods}/web/log?container=x")
        assert refused.value.status == 400


@pytest.mark.parametrize(
    ("origin", "is_let_in"),
    [
        ("http://127.0.0.1:8001", True),
        ("http://localhost:8001", True),
        ("http://[::1]:8001", True),
        ("http://elsewhere.example", False),
        ("http://127.0.0.1.elsewhere.example", False),
        ("null", False),
        ("http://[", False),
    ],
)
async def test_no_page_of_another_site_can_watch(
    session: aiohttp.ClientSession, origin: str, is_let_in: bool
) -> None:
    if is_let_in:
        async with session.ws_connect(f"{MAPS}?watch=1", origin=origin) as socket:
            assert not socket.closed
        return
    with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
        await session.ws_connect(f"{MAPS}?watch=1", origin=origin)
    assert refused.value.status == 403
    async with session.get("/ui/") as answer:
        cookie = answer.headers["Set-Cookie"]
    assert "SameSite=Strict" in cookie
    headers = {"Cookie": cookie.partition(";")[0]}
    async with session.ws_connect(f"{MAPS}?watch=1", origin=origin, headers=headers) as socket:
        assert not socket.closed


async def test_the_dashboard_is_served_to_those_who_may_use_the_api(
    world: RunningApiServer, session: aiohttp.ClientSession
) -> None:
    async with session.get("/ui", allow_redirects=False) as answer:
        assert (answer.status, answer.headers["Location"]) == (307, "ui/")
    files = [path.relative_to(folder) for folder in FOLDERS for path in folder.rglob("*.*")]
    assert len(files) == len(set(files)), "a file of the dashboard hides one of the map"
    assert len(files) > 10
    for name in files:
        async with session.get(f"/ui/{name}") as answer:
            assert answer.status == 200, name
            assert answer.content_type == MEDIA_TYPES[name.suffix]
            assert "script-src 'self'" in answer.headers["Content-Security-Policy"]
            tag = answer.headers["ETag"]
    async with session.get(f"/ui/{name}", headers={"If-None-Match": tag}) as answer:
        assert answer.status == 304
    for path in ("/ui/nosuch.js", "/ui/..%2f__init__.py", "/ui/api"):
        async with session.get(path) as answer:
            assert (answer.status, (await answer.json())["reason"]) == (404, "NotFound"), path
    async with session.post("/ui/") as answer:
        assert answer.status == 405
    async with session_with(world) as anonymous:
        for path in ("/ui", "/ui/", "/ui/main.js"):
            async with anonymous.get(path, allow_redirects=False) as answer:
                assert answer.status == 403
                assert "system:anonymous" in await answer.text()
