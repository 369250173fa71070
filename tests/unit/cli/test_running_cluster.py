"""The API client of the subcommands opens few connections, unless round trips are slow."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any, cast

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from podwire.cli.running_cluster import RunningCluster
from podwire.cluster.client.status import MAX_NEAR_CONNECTIONS

if TYPE_CHECKING:
    from pathlib import Path

REQUESTS = 10


@pytest.mark.parametrize(
    ("status", "connections"),
    [
        ({"controlplane": {}}, MAX_NEAR_CONNECTIONS),
        ({"controlplane": {"pause_s": 1.0}}, REQUESTS),
        ({"controlplane": {}, "machines": [{"name": "first"}]}, REQUESTS),
    ],
    ids=["one host", "slow control plane", "many machines"],
)
async def test_connections_for_concurrent_requests(
    tmp_path: Path, status: dict[str, Any], connections: int
) -> None:
    protocols = set()

    async def respond(request: web.BaseRequest) -> web.Response:
        protocols.add(request.protocol)
        return web.Response()

    async with RawTestServer(respond) as server:
        kubeconfig = {
            "current-context": "only",
            "contexts": [{"name": "only", "context": {"cluster": "only"}}],
            "clusters": [{"name": "only", "cluster": {"server": str(server.make_url(""))}}],
        }
        path = tmp_path / "kubeconfig"
        path.write_text(json.dumps(kubeconfig))
        known = cast("Any", {**status, "kubeconfig": str(path)})
        async with RunningCluster("unused").client(known, "test") as api:
            await asyncio.gather(*(api.raw("GET", "/") for _ in range(REQUESTS)))
    assert len(protocols) == connections
