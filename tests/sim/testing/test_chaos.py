"""``Cluster.chaos`` in virtual time."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from aiohttp import web

import podwire
from podwire.testing.search.core.steps import SECOND, Step


async def hello(_: web.Request) -> web.Response:
    return web.Response(text="hello")


def application() -> web.Application:
    app = web.Application()
    app.router.add_get("/", hello)
    return app


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_the_cluster_serves_after_each_block(podwire_cluster: podwire.Cluster) -> None:
    cluster = podwire_cluster
    async with cluster.serve(application, name="web", port=80):
        for kind in ("poweroff", "crash", "hang", "dns", "cut"):
            with pytest.raises(KeyError):  # noqa: PT012
                async with cluster.chaos(faults=[kind]) as chaos, cluster.session():
                    await asyncio.sleep(0.05)
                    raise KeyError
            assert chaos.schedule
            assert not (await cluster.topology()).faults
            async with cluster.session() as http:
                assert await (await http.get("http://web/")).text() == "hello"
        async with cluster.chaos(targets="service/web", seed=5) as chaos:
            await asyncio.sleep(20)
        assert len(chaos.schedule) > 3
        assert all("web" in line for line in str(chaos).splitlines())
        async with cluster.schedule(str(chaos)):
            await asyncio.sleep(0.1)
            assert (await cluster.topology()).faults


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_bad_arguments_are_rejected(podwire_cluster: podwire.Cluster) -> None:
    cases: list[tuple[dict[str, Any], str]] = [
        ({}, "no pods of yours"),
        ({"targets": ["nobody"]}, "unknown name 'nobody'"),
        ({"targets": []}, "one or more names"),
        ({"faults": ["melt"]}, "unknown fault 'melt'"),
        ({"targets": "node-0", "faults": "dns"}, "needs a cluster with DNS"),
        ({"seed": "7"}, "must be an integer"),
        ({"max_duration": 0}, "max_duration must be 0.01 to"),
        ({"max_duration": "long"}, "max_duration must be"),
        ({"max_duration": True}, "max_duration must be"),
        ({"control_plane": "no"}, "must be True or False"),
    ]
    for arguments, message in cases:
        with pytest.raises(podwire.UsageError, match=message):
            async with podwire_cluster.chaos(**arguments):
                pass


@pytest.mark.podwire(time="virtual", nodes=2, network="calico", dns=False)
async def test_routes_are_back_after_a_cut_that_outlasts_the_hold_time(
    podwire_cluster: podwire.Cluster,
) -> None:
    cluster = podwire_cluster
    cluster._chaos.replay = [Step(0, 300 * SECOND, "cut", ("node-0", "node-1"))]
    async with cluster.serve(application, name="web", port=80, node="node-1"):
        async with cluster.chaos(max_duration="5m"):
            await asyncio.sleep(300)
        assert await cluster.trace("node-0", "web:80")
