"""Counts what the nodes send apart from the echoes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from tests.bench.networks.routing.echoes import FRAME_BYTES

if TYPE_CHECKING:
    from collections.abc import Collection

    from tests.bench.networks.routing.echoes import Echoes
    from tests.bench.networks.routing.pod_network import PodNetwork

_SENT_BYTES: Final = "/sys/class/net/eth0/statistics/tx_bytes"


async def control_traffic(
    network: PodNetwork,
    duration_s: float,
    echoes: Echoes | None = None,
    relays: Collection[int] = (),
) -> list[float]:
    """Return each node's bytes per second.  All ``echoes`` must pass exactly the ``relays``."""
    loop = asyncio.get_running_loop()

    async def sent_by(node: int) -> int:
        total = int(await network.read_file(node, _SENT_BYTES))
        if echoes is None:
            return total
        frames = sum(echoes.frames_sent) if node in relays else echoes.frames_sent[node]
        return total - frames * (FRAME_BYTES + network.tunnel_bytes)

    async def of_node(node: int) -> float:
        before, began = await sent_by(node), loop.time()
        await asyncio.sleep(duration_s)
        return (await sent_by(node) - before) / (loop.time() - began)

    return await asyncio.gather(*map(of_node, range(len(network.addresses))))
