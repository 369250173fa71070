"""Requests without a connection: of batches, of in-process clients, and interrupted ones."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from unittest.mock import Mock

import pytest
from aiohttp import StreamReader
from aiohttp.test_utils import make_mocked_request

from podwire.agents.apiserver.config import MAX_BODY_BYTES
from podwire.agents.apiserver.inside import InsideAccess
from podwire.agents.apiserver.protocol.request import Request
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.client.config import KubeConfig
from tests.support.apiserver.api_servers import TOKEN, api_server

if TYPE_CHECKING:
    from pathlib import Path


async def test_the_body_limit_applies() -> None:
    with pytest.raises(StatusError) as raised:
        await Request.in_memory("POST", "/", body=bytes(MAX_BODY_BYTES + 1)).read()
    assert raised.value.code == 413


async def test_a_streaming_request_is_rejected(tmp_path: Path) -> None:
    inside = InsideAccess()
    async with (
        api_server(tmp_path, inside=inside) as server,
        inside.client(KubeConfig(server.url, token=TOKEN)) as client,
    ):
        response = await client.raw("GET", "/api/v1/pods", params={"watch": "true"})
    assert response.status == 400
    assert b"GET /api/v1/pods requires an HTTP connection" in response.body


@pytest.mark.parametrize("error", [ConnectionResetError, TimeoutError])
async def test_a_client_that_is_lost_during_its_body_is_no_server_error(
    tmp_path: Path, error: type[OSError]
) -> None:
    body = StreamReader(Mock(), limit=1, loop=asyncio.get_running_loop())
    body.set_exception(error())
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    request = make_mocked_request("POST", "/api/v1/namespaces", headers, payload=body)
    request.transport.is_closing.return_value = True
    inside = Mock(wraps=InsideAccess())
    async with api_server(tmp_path, inside=inside):
        handler = inside.open.call_args.args[0]
        response = await handler.handle_http(request)
    assert b"the client has disconnected" in response.body
