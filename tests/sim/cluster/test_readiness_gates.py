"""A readiness gate keeps a pod from being Ready until another client sets its condition."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.net.sim.world import World, simulate
from tests.support.builders import pod

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.kube.client.rest import RestClient

GATE = "example.com/registered"
# Virtual seconds, in which the kubelet has long reacted.
SETTLE_S = 10


def gated_pod(name: str) -> dict[str, Any]:
    web = pod(name, "node-0")
    web["metadata"]["namespace"] = "default"
    web["spec"]["readinessGates"] = [{"conditionType": GATE}]
    return web


async def set_gate(api: RestClient, name: str, status: str) -> None:
    patch = {"status": {"conditions": [{"type": GATE, "status": status}]}}
    await api.patch(PODS, "default", name, patch, "strategic", subresource="status")


async def is_ready_later(api: RestClient, name: str) -> bool:
    await asyncio.sleep(SETTLE_S)
    return is_true(await api.get(PODS, "default", name), "Ready")


def test_readiness_follows_the_gate_whenever_it_is_set(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        cluster = await VirtualCluster.start(world, load_spec(None, nodes=1, dns=False), tmp_path)
        async with cluster.make_client() as api:
            await api.create(PODS, gated_pod("web"))
            assert not await is_ready_later(api, "web")
            await set_gate(api, "web", "True")
            assert await is_ready_later(api, "web")
            await set_gate(api, "web", "False")
            assert not await is_ready_later(api, "web")

            # These gates open while the kubelet writes its first statuses.
            for step in range(8):
                name = f"early-{step}"
                await api.create(PODS, gated_pod(name))
                await asyncio.sleep(step / 4000)
                await set_gate(api, name, "True")
                assert await is_ready_later(api, name), name

            for created in (await api.list(PODS)).items:
                await api.delete(PODS, "default", created["metadata"]["name"])
            await asyncio.sleep(SETTLE_S)
            assert not (await api.list(PODS)).items

    simulate(scenario)
