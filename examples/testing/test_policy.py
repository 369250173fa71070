"""Verifies a NetworkPolicy by sending allowed and denied traffic."""

from __future__ import annotations

from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web

if TYPE_CHECKING:
    from podwire import Cluster

ALLOW_SHOP = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: allow-shop}
spec:
  podSelector: {matchLabels: {app: prices}}
  ingress:
  - from: [{podSelector: {matchLabels: {app: shop}}}]
    ports: [{port: 80}]
"""


@pytest.mark.asyncio
@pytest.mark.podwire(nodes=2)
async def test_policy_allows_only_the_shop(podwire_cluster: Cluster) -> None:
    async def prices(request: web.Request) -> web.Response:
        return web.json_response({"apple": 3})

    app = web.Application()
    app.router.add_get("/", prices)
    async with (
        podwire_cluster.serve(app, name="prices", port=80),
        podwire_cluster.session(pod="shop") as shop,
        podwire_cluster.session(pod="other"),
    ):
        assert (await podwire_cluster.trace("other", "prices:80")).delivered
        await podwire_cluster.apply(ALLOW_SHOP)
        while (await podwire_cluster.trace("other", "prices:80")).delivered:
            pass  # wait until the nodes enforce the policy
        assert (await shop.get("http://prices/")).status == 200
        timeout = aiohttp.ClientTimeout(total=1)
        async with podwire_cluster.session(pod="other", timeout=timeout) as other:
            with pytest.raises(TimeoutError):
                await other.get("http://prices/")
