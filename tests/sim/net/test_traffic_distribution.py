"""Topology hints decide which pods receive a Service's connections, in each proxy mode."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.support.builders import pod

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

NODES = A1, A2, B1 = "node-0", "node-1", "node-2"
AUTO = {"service.kubernetes.io/topology-mode": "Auto"}
# Enough connections to reach each of three pods.
CONNECTIONS = 25


def backend(name: str, node: str) -> dict[str, Any]:
    image = "registry.k8s.io/e2e-test-images/agnhost:2.53"
    return pod(name, node, image=image, args=["serve-hostname"], app="web")


def labelled(node: str, zone: str, *roles: str) -> dict[str, Any]:
    labels = {"topology.kubernetes.io/zone": zone} | dict.fromkeys(roles, "")
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": node, "labels": labels}}


async def scenario(file: Path) -> None:
    async with podwire.Cluster(file, dns=False, time="virtual") as cluster:

        async def receivers(annotations: dict[str, str], **spec: str) -> list[str]:
            """Change the Service; return the pods that the clients on each node reach."""
            await cluster.apply({
                "apiVersion": "v1", "kind": "Service",
                "metadata": {"name": "web", "annotations": annotations},
                "spec": {"selector": {"app": "web"}, "ports": [{"port": 9376}], **spec},
            })  # fmt: skip
            await asyncio.sleep(5)  # of virtual time, which passes only when all work is done
            url = f"http://{(await cluster.get('service/web'))['spec']['clusterIP']}:9376/"
            found = []
            for node in NODES:
                async with cluster.session(pod=f"client-{node}", node=node) as http:
                    names = set()
                    for _ in range(CONNECTIONS):
                        async with http.get(url, headers={"Connection": "close"}) as response:
                            names.add((await response.text()).strip())
                    found.append("".join(sorted(names)))
            return found

        await cluster.apply([labelled(A1, "a"), labelled(A2, "a"), labelled(B1, "b")])
        await cluster.apply([backend("p", A1), backend("q", B1), backend("r", B1)])
        for name in "pqr":
            await cluster.wait(f"pod/{name}")
        assert await receivers({}, trafficDistribution="PreferSameZone") == ["p", "p", "qr"]
        # Zone a has two thirds of the CPU, so it also gets a pod of zone b.
        first, second, third = await receivers(AUTO, trafficDistribution="PreferSameZone")
        assert (first, third) in (("pq", "r"), ("pr", "q"))
        assert second == first
        # Two equal zones cannot share three pods.
        await cluster.apply(labelled(A2, "a", "node-role.kubernetes.io/control-plane"))
        assert await receivers(AUTO, trafficDistribution="PreferSameZone") == ["pqr"] * 3
        await cluster.delete("pod/r")
        await cluster.apply(backend("s", A2))
        await cluster.wait("pod/s")
        assert await receivers({}, trafficDistribution="PreferSameNode") == ["p", "s", "q"]
        # A node without a pod falls back to its zone, and a zone without one to all pods.
        for name in "pq":
            await cluster.delete(f"pod/{name}")
        assert await receivers({}, trafficDistribution="PreferSameNode") == ["s"] * 3


@pytest.mark.thorough("iptables")
@pytest.mark.parametrize("mode", ["iptables", "nftables"])
def test_connections_follow_the_hints(mode: str, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(f"kubeProxy: {{mode: {mode}}}")
    podwire.run(lambda: scenario(file), time="virtual")
