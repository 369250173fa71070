"""How fast DockerCoins mines: in virtual time, where a busy machine changes nothing."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.support.builders import service

if TYPE_CHECKING:
    import podwire

PARTS = {
    "redis": ("redis", 6379),
    "rng": ("training/dockercoins-rng:1.0", 80),
    "hasher": ("training/dockercoins-hasher:1.0", 80),
    "webui": ("training/dockercoins-webui:1.0", 80),
    "worker": ("training/dockercoins-worker:1.0", 80),
}
# Each worker reports once a second, so that ten of them may add or leave out one hash in a second.
MEASURED_S = 10.0


def workload(kind: str, name: str, replicas: str = "") -> str:
    return f"""
apiVersion: apps/v1
kind: {kind}
metadata: {{name: {name}}}
spec:
  {replicas}
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec: {{containers: [{{name: {name}, image: "{PARTS[name][0]}"}}]}}
"""


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", seed=7, nodes=1)
async def test_more_workers_increase_throughput_until_rng_is_saturated(
    podwire_cluster: podwire.Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply([service(name, port=port) for name, (_, port) in PARTS.items()])
    await cluster.apply("---".join(workload("Deployment", name) for name in PARTS))
    for name in PARTS:
        await cluster.wait(f"deployment/{name}")

    async with cluster.session(pod="browser") as http:

        async def speed(after_s: float, measured_s: float = MEASURED_S) -> float:
            """As webui's page computes it."""
            await asyncio.sleep(after_s)
            found = []
            for pause in (measured_s, 0):
                async with http.get("http://webui/json") as answer:
                    found.append(await answer.json())
                await asyncio.sleep(pause)
            first, last = found
            return (int(last["hashes"]) - int(first["hashes"])) / (last["now"] - first["now"])

        # A worker that found no Service waits for 10 s.  A single worker reports three or four
        # hashes at a time.
        assert 2.7 < await speed(11, measured_s=40) < 3.5
        await cluster.apply(workload("Deployment", "worker", "replicas: 10"))
        assert 9 < await speed(3) < 11, "one rng serves ten in a second"
        await cluster.apply(workload("DaemonSet", "rng"))
        assert 14 < await speed(3) < 21, "the Service has two endpoints"
