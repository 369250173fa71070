"""Helpers for tests of the faults of a node's daemons, in both run modes."""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING

from podwire.agents import networks
from tests.support.builders import SLEEP, pod

if TYPE_CHECKING:
    from podwire import Cluster


async def sh(cluster: Cluster, script: str, node: str = "node-1") -> str:
    done = await cluster.exec(node, "sh", "-c", script)
    return done.stdout + done.stderr


async def start(cluster: Cluster, name: str = "web") -> str:
    """Start a pod on node-1, and return its address."""
    await cluster.apply(pod(name, "node-1", image="busybox", command=SLEEP))
    await cluster.wait(f"pod/{name}")
    return (await cluster.get(f"pod/{name}"))["status"]["podIP"]


async def reaches(cluster: Cluster, address: str) -> bool:
    return (await cluster.exec("node-0", "ping", "-c1", "-W1", address)).exit_code == 0


async def fail_every_daemon(cluster: Cluster, network: str, *, fault_s: float) -> None:
    """Crash, hang, slow and restart each daemon of node-1; old and new pods must then work."""
    web = await start(cluster)
    slow = functools.partial(cluster.slow, delay=0.2)
    for unit in ("kubelet", "kube-proxy", *networks.find(network).units):
        is_active = f"systemctl is-active {unit}"
        for fault, state in ((cluster.crash, "failed"), (cluster.hang, "active"), (slow, "active")):
            async with fault(f"node-1/{unit}"):
                assert await sh(cluster, is_active) == f"{state}\n"
                await asyncio.sleep(fault_s)
        async with cluster.hang(f"node-1/{unit}"):
            await asyncio.sleep(fault_s)
            assert await sh(cluster, f"systemctl restart {unit}; {is_active}") == "active\n"
        assert (await sh(cluster, f"journalctl -u {unit}")).count(f"Started {unit}.service") >= 2
    async with asyncio.timeout(120):
        for address in (web, await start(cluster, "new")):
            while not await reaches(cluster, address):
                await asyncio.sleep(0.2)
