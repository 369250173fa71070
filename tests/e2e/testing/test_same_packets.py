"""One seed gives the same packets in any process, also with ordinary application code."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import random
import subprocess
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from email.utils import formatdate

import aiohttp
import anyio.to_thread
import pytest
from aiohttp import web

import podwire

pytestmark = pytest.mark.e2e
NETWORKS = ("flannel", "calico", "weave", "gossip")


def place_order() -> str:
    time.sleep(random.random() / 10)
    return f"{uuid.uuid4()} {formatdate(usegmt=True)}"


async def order(_: web.Request) -> web.Response:
    return web.Response(text=await anyio.to_thread.run_sync(place_order))


async def retry(http: aiohttp.ClientSession) -> None:
    while True:
        with contextlib.suppress(aiohttp.ClientError, TimeoutError):
            async with asyncio.timeout(2), http.post("http://shop/", data=uuid.uuid4().hex) as got:
                assert " GMT" in await got.text()
                return
        await asyncio.sleep(random.uniform(0, 2))


async def digest(network: str) -> str:
    app = web.Application()
    app.router.add_post("/", order)
    async with (
        podwire.Cluster(nodes=2, network=network, time="virtual") as cluster,
        cluster.serve(app, name="shop", port=80, node="node-0"),
        cluster.session(pod="client", node="node-1") as http,
        cluster.capture("node-0") as packets,
    ):
        async with cluster.impair("node-0", "node-1", loss=20, delay=0.02, jitter=0.01):
            await asyncio.gather(*(retry(http) for _ in range(5)))
        async with cluster.cut("client", "shop"):
            retrying = asyncio.create_task(retry(http))
            await asyncio.sleep(5)
        await retrying
    assert len(packets) > 20
    return hashlib.sha256(repr([(each.at, each.data) for each in packets]).encode()).hexdigest()


def digests(hash_seed: int, *runs: str) -> list[str]:
    env = {**os.environ, "PYTHONHASHSEED": str(hash_seed)}
    command = [sys.executable, "-P", __file__, *runs]
    done = subprocess.run(command, env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.mark.thorough("all")
@pytest.mark.parametrize("networks", [NETWORKS[:1], NETWORKS], ids=["flannel", "all"])
def test_packets_depend_on_the_seed_and_on_nothing_else(networks: tuple[str, ...]) -> None:
    runs = [f"{network}:7" for network in networks]
    with ThreadPoolExecutor() as pool:
        forward = pool.submit(digests, 1, "flannel:8", *runs)
        backward = pool.submit(digests, 2, *reversed(runs))
    other, *same = forward.result()
    assert same == backward.result()[::-1]
    assert other not in same


if __name__ == "__main__":
    for run in sys.argv[1:]:
        network, seed = run.split(":")
        print(podwire.run(lambda: digest(network), time="virtual", seed=int(seed)))  # noqa: B023
