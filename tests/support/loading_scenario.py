"""Tests that run in this order in a new process; see tests/e2e/testing/test_loading.py."""

from __future__ import annotations

import asyncio
import random
import sys
import time
import uuid
from typing import TYPE_CHECKING

import pytest
from aiohttp import web

from podwire import features

if TYPE_CHECKING:
    from podwire import Cluster


ENTRIES = {f"podwire.{module}" for modules in features.FEATURES.values() for module in modules}
# What a plain cluster must not load, in addition to those.
UNNEEDED = {
    *(f"podwire.agents.{name}" for name in ("bird", "calico", "gossip", "weave")),
    *(f"podwire.{name}" for name in ("apps", "cli", "diagnosis", "map")),
    "podwire.agents.metallb.daemon",
    "podwire.cluster.multihost",
    "podwire.emulator.host.oci.client",
    "podwire.emulator.kube.apimachinery.cel.program",
    "podwire.emulator.kube.gateway.attachment",
    "podwire.testing.search.workers",
    "podwire.emulator.userland.gateway",
    "podwire.emulator.userland.shell.commands.kubectl.verbs",
    "yaml",
}
JOB = """
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  template:
    spec: {restartPolicy: Never, containers: [{name: main, image: busybox, command: ["true"]}]}
"""
RUNS: list[list[object]] = []


def application() -> web.Application:
    async def respond(request: web.Request) -> web.Response:
        if "load" in request.query:
            features.load(*features.FEATURES)
        return web.Response(text=f"{time.time()} {random.random()} {uuid.uuid4()}")

    app = web.Application()
    app.router.add_get("/", respond)
    return app


@pytest.mark.podwire(time="virtual", nodes=2, seed=5)
@pytest.mark.parametrize("is_first", [True, False])
async def test_run(podwire_cluster: Cluster, is_first: bool) -> None:
    """The first run loads features in the test, in the control plane and in served code."""
    cluster, run = podwire_cluster, []
    events = asyncio.get_running_loop().world.trace
    events.is_kept, earlier = True, events.count
    async with (
        cluster.serve(application(), name="web", port=80),
        cluster.session(pod="client") as http,
    ):
        run.append(await (await http.get("http://web/")).text())
        if is_first:
            assert sorted((ENTRIES | UNNEEDED) & sys.modules.keys()) == []
        await cluster.apply(JOB)
        run.append(str(await cluster.trace("client", "web:80")))
        run.append(await (await http.get("http://web/?load")).text())
        assert sys.modules.keys() >= ENTRIES
        await asyncio.sleep(1)
        run.append(await cluster.get("job/once"))
        run.append(await (await http.get("http://web/")).text())
    assert events.count > earlier
    RUNS.append([*run, *list(events.lines)[earlier - events.count :]])


def test_the_runs_are_equal() -> None:
    first, second = RUNS
    assert first == second
