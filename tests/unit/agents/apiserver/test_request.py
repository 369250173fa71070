"""Requests without a connection: those of batches and of clients in the server's process."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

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
