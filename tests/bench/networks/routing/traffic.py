"""Counts what the nodes send apart from the pods' packets."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from tests.bench.networks.routing.echoes import FRAME_BYTES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.bench.networks.routing.echoes import Echoes
    from tests.bench.networks.routing.pod_network import PodNetwork

_SENT_BYTES: Final = "/sys/class/net/eth0/statistics/tx_bytes"


async def control_traffic(
    network: PodNetwork, duration_s: float, echoes: Echoes | None = None
) -> list[float]:
    """Return each node's bytes per second.  The ``echoes`` must pass no relay."""
    loop = asyncio.get_running_loop()

    async def sent_by(node: int) -> int:
        total = int(await network.read_file(node, _SENT_BYTES))
        if echoes is None:
            return total
        return total - echoes.frames_sent[node] * (FRAME_BYTES + network.tunnel_bytes)

    async def of_node(node: int) -> float:
        before, began = await sent_by(node), loop.time()
        await asyncio.sleep(duration_s)
        return (await sent_by(node) - before) / (loop.time() - began)

    return await asyncio.gather(*map(of_node, range(len(network.addresses))))


async def mean_control_traffic(
    network: PodNetwork, duration_s: float, path: Sequence[int]
) -> float:
    """Return the bytes per second and node while the pods at the ends of ``path`` use it."""
    loop = asyncio.get_running_loop()

    async def of_pod(node: int) -> float:
        before, began = await network.tunneled_bytes(node), loop.time()
        await asyncio.sleep(duration_s)
        return (await network.tunneled_bytes(node) - before) / (loop.time() - began)

    of_nodes, *of_pods = await asyncio.gather(
        control_traffic(network, duration_s), of_pod(path[0]), of_pod(path[-1])
    )
    hops = len(path) - 1
    return (sum(of_nodes) - hops * sum(of_pods)) / len(of_nodes)
