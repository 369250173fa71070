"""Repeats calico-node's startup on a separately started node, once its Node object exists.

The user may have deleted that object while the node was stopped.  Until the kubelet registers
again, kube-controllers can delete the Calico Node and the blocks that the startup has taken over.
Upstream cannot start that early, because calico-node is a pod.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import NODES

if TYPE_CHECKING:
    from podwire.agents.node.config import NodeConfig
    from podwire.emulator.kube.client.rest import RestClient

POLL_S: Final = 0.5


async def once_registered(
    client: RestClient, config: NodeConfig, start_again: asyncio.Event
) -> None:
    """Set the event when Kubernetes has the node's object."""
    while True:
        try:
            await client.get(NODES, "", config.kubernetes_name)
        except (ApiError, ApiUnreachableError):
            await asyncio.sleep(POLL_S)
        else:
            start_again.set()
            return
