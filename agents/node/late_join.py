"""Delays the node that joins last, as if its user ran ``kubeadm join`` after the others."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import DEPLOYMENTS, PODS
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.net.aio.stack_servers import ServerNetwork

NAMESPACE: Final = "kube-system"
DNS: Final = "coredns"
POLL_S: Final = 0.05
# The other nodes and DNS take half a second; without them the node joins all the same.
LONGEST_S: Final = 15.0


async def until_others_are_used(config: KubeConfig, network: ServerNetwork) -> None:
    """Wait until all pods of cluster DNS are scheduled, for at most ``LONGEST_S``."""
    try:
        async with asyncio.timeout(LONGEST_S), RestClient(config, network=network) as client:
            while True:
                if await _has_dns(client):
                    return
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        return


async def _has_dns(client: RestClient) -> bool:
    try:
        deployment = await client.get(DEPLOYMENTS, NAMESPACE, DNS)
        pods = await client.list(PODS, NAMESPACE, label_selector="k8s-app=kube-dns")
    except ApiError, ApiUnreachableError:
        return False
    placed = [pod for pod in pods.items if pod["spec"].get("nodeName")]
    return len(placed) >= int(deployment["spec"].get("replicas", 1))
