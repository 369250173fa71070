"""The stages that rows share: the host alone, a server on loopback, and clusters."""

from __future__ import annotations

import contextlib
import os
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import aiohttp
from aiohttp import web

import podwire
from tests.bench.features.model import Feature, Stage
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.bench.features.model import Bench, Job, Peer


def application() -> web.Application:
    """Return the server of the traffic rows."""

    async def download(request: web.Request) -> web.Response:
        return web.Response(body=bytes(int(request.query.get("bytes", 300))))

    async def upload(request: web.Request) -> web.Response:
        return web.json_response(sum([len(each) async for each in request.content.iter_any()]))

    async def echo(request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_str(message.data)
        return socket

    app = web.Application()
    app.add_routes([web.get("/", download), web.post("/", upload), web.get("/echo", echo)])
    return app


@contextlib.asynccontextmanager
async def _loopback(bench: Bench) -> AsyncIterator[None]:
    runner = web.AppRunner(application())
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    bench.host = f"127.0.0.1:{runner.addresses[0][1]}"
    async with aiohttp.ClientSession() as bench.http:
        yield
    await runner.cleanup()


@contextlib.asynccontextmanager
async def _cluster(bench: Bench, **settings: Any) -> AsyncIterator[None]:
    """Start a cluster with the Service "store", and the pods "client", "tools" and "spare"."""
    async with (
        podwire.Cluster(nodes=3, **settings) as bench.cluster,
        bench.cluster.serve(application, name="store", port=80, node="node-0"),
        bench.cluster.session(node="node-1") as bench.http,
    ):
        bench.host = "store:80"
        for name, node in (("tools", "node-1"), ("spare", "node-0")):
            manifest = pod(name, node, image="nicolaka/netshoot", command=["sleep", "infinity"])
            await bench.cluster.apply(manifest)
            await bench.cluster.wait(f"pod/{name}")
        if settings["time"] == "real":
            os.environ["PODWIRE_CLUSTER"] = bench.cluster.name
            os.environ["KUBECONFIG"] = str(bench.cluster.kubeconfig)
        yield


def virtual_cluster(name: str, **settings: Any) -> Stage:
    """Return the stage of a cluster in virtual time."""
    return Stage(name, "virtual", partial(_cluster, time="virtual", **settings))


HOST: Final = Stage("host", "real", contextlib.nullcontext)
VIRTUAL_CLOCK: Final = Stage("clock", "virtual", contextlib.nullcontext)
LOOPBACK: Final = Stage("loopback", "real", _loopback)
REAL: Final = Stage("real", "real", partial(_cluster, time="real"))
VIRTUAL: Final = virtual_cluster("virtual")
CALICO: Final = virtual_cluster("calico", network="calico")
# For the jobs that start proxies and speakers, which keep running.
PROXIES: Final = virtual_cluster("proxies")


def on_both_clocks(name: str, what: str, size: int, job: Job, peer: Peer) -> list[Feature]:
    """Return a row for a cluster of processes, and one for virtual time."""
    return [
        Feature(f"{stage.name}.{name}", what, size, job, stage, peer) for stage in (REAL, VIRTUAL)
    ]
