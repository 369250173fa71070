"""A test's first lookup never precedes cluster DNS, and broken DNS blocks no test."""

from __future__ import annotations

import asyncio

import podwire
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.cluster_objects import DNS_START_S
from tests.support.builders import pod

LOOKUP = ["nslookup", "kubernetes.default.svc.cluster.local"]
IDLE = {"image": "busybox", "command": ["sleep", "1000"]}


def test_a_pod_that_is_applied_first_resolves_a_name_when_it_starts() -> None:
    async def main() -> None:
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            container = {"image": "busybox", "command": LOOKUP}
            await cluster.apply(pod("once", container=container, restartPolicy="Never"))
            await cluster.wait("pod/once", "jsonpath={.status.phase}=Succeeded", timeout=1)

    podwire.run(main, time="virtual")


def test_the_first_command_in_a_pod_of_another_client_resolves_a_name() -> None:
    async def main() -> None:
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            await cluster._api.client.create(PODS, pod("idle", container=IDLE, namespace="default"))
            await cluster.wait("pod/idle")
            assert "10.3.0.1\n" in (await cluster.exec("idle", *LOOKUP, check=True)).stdout

    podwire.run(main, time="virtual")


def test_dns_that_cannot_start_delays_only_one_operation() -> None:
    node = {"name": "node-0", "taints": [{"key": "busy", "effect": "NoSchedule"}]}

    async def main() -> None:
        async with podwire.Cluster({"nodes": [node]}, time="virtual") as cluster:
            now = asyncio.get_running_loop().time
            began_at = now()
            for name in ("a", "b"):
                await cluster.apply(pod(name, "node-0", container=IDLE))
            assert DNS_START_S <= now() - began_at < 2 * DNS_START_S

    podwire.run(main, time="virtual")
