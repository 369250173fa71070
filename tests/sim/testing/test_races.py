"""Outside a search, the seed decides which of two simultaneous requests is served first."""

from __future__ import annotations

import asyncio

import pytest
from aiohttp import web

import podwire


async def race() -> tuple[list[str], list[float]]:
    loop, seen, durations = asyncio.get_running_loop(), [], []

    async def note(request: web.Request) -> web.Response:
        seen.append(request.match_info["client"])
        return web.Response()

    app = web.Application()
    app.router.add_get("/{client}", note)
    async with (
        podwire.Cluster(nodes=2, dns=False, time="virtual") as cluster,
        cluster.serve(app, name="api", port=80, node="node-0"),
        cluster.session(node="node-1") as http,
    ):
        address = (await cluster.get("service/api"))["spec"]["clusterIP"]
        for _ in range(20):
            began_at = loop.time()
            await asyncio.gather(*(http.get(f"http://{address}/{each}") for each in "ab"))
            durations.append(loop.time() - began_at)
    return seen[2::2], durations[1:]


def test_a_seed_decides_ties_repeatably_and_takes_no_time() -> None:
    (default, expected), (winners, durations), again = (
        podwire.run(race, time="virtual", seed=seed) for seed in (0, 1, 1)
    )
    assert {*default} == {"a"}
    assert {*winners} == {"a", "b"}
    assert durations == pytest.approx(expected, abs=1e-8)
    assert again == (winners, durations)
