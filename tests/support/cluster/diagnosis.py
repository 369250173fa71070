"""The cluster in which the tests of ``trace`` and ``diagnose`` inject their faults."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.diagnosis.gather import gather
from podwire.emulator.kube.client.resource import PODS
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from podwire import Cluster
    from podwire.diagnosis.core.model.evidence import Evidence

CONVERGENCE_S = 120


async def set_scene(cluster: Cluster, *, is_routable: bool = True) -> None:
    """Start the pod ``client`` on node-0, and ``w1`` on node-1 behind the Service ``web``.

    Waits for the routes between the nodes, unless the cluster's settings allow none.
    """
    client = pod("client", "node-0", image="nicolaka/netshoot", command=["sleep", "infinity"])
    for each in (client, pod("w1", "node-1", app="web"), service("web")):
        await cluster.apply(each)
    for name in ("pod/client", "pod/w1"):
        await cluster.wait(name)
    await cluster.wait("service/web", "served")
    if is_routable:
        await _until_routed(cluster)


async def _until_routed(cluster: Cluster) -> None:
    """Wait until every node reaches ``w1``, and ``client`` reaches every pod, also those of DNS."""
    pods = (await cluster._api.client.list(PODS)).items
    addresses = {each["metadata"]["name"]: each["status"].get("podIP") for each in pods}
    pairs = [(node, addresses["w1"]) for node in cluster.nodes]
    pairs += [("client", address) for address in addresses.values() if address]
    async with asyncio.timeout(CONVERGENCE_S):
        for source, address in pairs:
            while (await cluster.exec(source, "ping", "-c", "1", "-W", "1", address)).exit_code:
                await asyncio.sleep(0.2)


async def sh(cluster: Cluster, where: str, script: str) -> str:
    """Run a script that must succeed on a node or in a pod, and return its output."""
    done = await cluster.exec(where, "sh", "-ec", script)
    assert done.exit_code == 0, done.stderr
    return done.stdout


async def evidence_of(cluster: Cluster) -> Evidence:
    """Collect what ``diagnose`` reads."""
    machines = cluster._machines
    return await gather(cluster._api.client, await machines.status(), machines.transport)
