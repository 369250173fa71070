"""One short run of each pod network under packet loss, and the recorded digests of its packets.

``python -m tests.support.recorded_runs`` records them again.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
from pathlib import Path
from typing import Final

import podwire
from podwire.agents.networks import NAMES

DIGESTS: Final = Path(__file__).with_suffix(".json")
MANIFESTS: Final = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
"""


async def _packets(network: str) -> list[tuple[str, bytes]]:
    """It makes no TLS connection, as kubectl would, because no seed controls OpenSSL."""
    async with (
        podwire.Cluster(nodes=2, network=network, time="virtual") as cluster,
        cluster.capture("node-0") as packets,
        cluster.impair("node-0", loss=10, delay=0.02),
    ):
        await cluster.apply(MANIFESTS)
        await cluster.wait("deployment/web", timeout=200)
        for _ in range(3):
            await cluster.exec("deployment/web", "curl", "-sm5", "web")
        await asyncio.sleep(30)
    return [(f"{packet.at:.6f}", packet.data) for packet in packets]


def digest_of(network: str) -> str:
    """Run a cluster, and return a digest of the times and bytes of one node's packets."""
    packets = podwire.run(lambda: _packets(network), time="virtual", seed=1)
    return f"{len(packets)} packets, {hashlib.sha256(repr(packets).encode()).hexdigest()[:16]}"


if __name__ == "__main__":
    DIGESTS.write_text(json.dumps({name: digest_of(name) for name in NAMES}, indent=2) + "\n")
