"""Moves a cluster from its supplied IPPools to those of the calico-node that its user installs.

Where nothing is supplied, that calico-node would create the first pools, and pods would wait for
it.  Here they may be running already, so each node gives its pods new addresses.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.ipam.core.pools import pool_of_block
from podwire.agents.calico.node.startup import default_pool
from podwire.agents.calico.resource_client import POOL_DISABLE_WAIT_S
from podwire.agents.calico.resources.errors import DoesNotExistError, UpdateConflictError
from podwire.agents.calico.resources.kinds import name_of, spec_of
from podwire.agents.calico.resources.net import read_cidr, read_ip, version_of
from podwire.agents.calico.resources.supplied_pools import is_supplied, unmarked, with_mark_of

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.agents.calico.ipam.core.block import AllocationBlock
    from podwire.agents.calico.ipam.ipam import Ipam
    from podwire.agents.calico.resource_client import ResourceClient
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.settings import FirstPool

# The longest grace period of a pod with an old address, which has no connections left to finish.
GRACE_S: Final = 1.0
# How long calico-node's readiness waits for such pods, and how often it looks for them.
MAX_REMOVAL_S: Final = 10.0
POLL_S: Final = 0.2


def successor(
    supplied: Resource, wanted: Sequence[FirstPool], present: Sequence[Resource]
) -> Resource | None:
    """Return the pool that takes the place of a supplied one, if any.

    As in Calico, no new range is added to an IP family in which the user has created a pool.
    """
    cidr = read_cidr(spec_of(supplied)["cidr"])
    family = [x for x in present if version_of(str(spec_of(x).get("cidr"))) == cidr.version]
    for pool in wanted:
        if pool.cidr == cidr or (pool.cidr.version == cidr.version and len(family) == 1):
            return {**unmarked(supplied), "spec": default_pool(pool)["spec"]}
    return None


async def replace_supplied(
    resources: ResourceClient, versions: Collection[int], wanted: Sequence[FirstPool]
) -> None:
    """Replace the supplied pools of these IP versions; all nodes may do so concurrently."""
    present = await resources.list("IPPool")
    for pool in filter(is_supplied, present):
        if version_of(spec_of(pool)["cidr"]) in versions:
            # After a conflict, another node has replaced it, or the user has edited it.
            with contextlib.suppress(UpdateConflictError, DoesNotExistError):
                await resources.exchange(pool, successor(pool, wanted, present))


async def mark_supplied(resources: ResourceClient, supplied: Sequence[FirstPool]) -> None:
    """Mark the stored pools that still equal those that the cluster was supplied with."""
    originals = {name_of(each): each for each in map(default_pool, supplied)}
    for pool in await resources.list("IPPool"):
        if (original := originals.get(name_of(pool))) is not None and not is_supplied(pool):
            new = with_mark_of(original, pool)
            if is_supplied(new):
                with contextlib.suppress(UpdateConflictError, DoesNotExistError):
                    await resources.exchange(pool, new)


async def leave_old_blocks(node: str, resources: ResourceClient, ipam: Ipam) -> list[str]:
    """Release a node's blocks that no pool has; return its sandboxes with such addresses."""
    if not await _old_blocks(ipam):
        return []
    # The CNI plugin may be assigning an address from a pool that it read earlier.
    await asyncio.sleep(POOL_DISABLE_WAIT_S)
    blocks = await _old_blocks(ipam)
    for block in blocks:
        if block.host == node:
            await ipam.release_block_affinity(block, must_be_empty=False)

    def is_old(network: str) -> bool:
        return any(read_ip(network.partition("/")[0]) in block.cidr for block in blocks)

    return [
        spec.get("containerID", "")
        for spec in map(spec_of, await resources.list("WorkloadEndpoint"))
        if spec.get("node") == node and any(map(is_old, spec.get("ipNetworks") or ()))
    ]


async def until_removed(sandbox_ids: Collection[str], resources: ResourceClient) -> None:
    """Wait until these sandboxes have no endpoints, but at most for ``MAX_REMOVAL_S``."""
    for _ in range(round(MAX_REMOVAL_S / POLL_S)):
        endpoints = await resources.list("WorkloadEndpoint")
        if not any(spec_of(each).get("containerID") in sandbox_ids for each in endpoints):
            return
        await asyncio.sleep(POLL_S)


async def _old_blocks(ipam: Ipam) -> list[AllocationBlock]:
    pools = await ipam.pools()
    return [
        block
        for block in await ipam.blocks()
        if (pool := pool_of_block(pools, block.cidr)) is None
        or pool.block_size != block.cidr.length
    ]
