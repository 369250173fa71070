"""Calico's support for ``podwire compare``: settings, and the withdrawal of blocks."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.ipam.core.errors import BlockNotEmptyError
from podwire.agents.calico.ipam.ipam import Ipam
from podwire.agents.calico.kubecontrollers.core.conversion import namespace_profile
from podwire.agents.calico.resource_client import ResourceClient
from podwire.agents.calico.resources.errors import AlreadyExistsError
from podwire.agents.calico.resources.kinds import new_resource
from podwire.agents.calico.store.datastore import EtcdDatastore
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.etcd.client import EtcdClient

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from podwire.emulator.base.clock import Clock

REFLECTORS: Final = 2
# The address of a deleted pod is free moments later.
EMPTY_S: Final = 10.0
POLL_S: Final = 0.1


async def prepare(
    endpoint: str, nodes: Sequence[str], clock: Clock, rng: random.Random, *, reflectors: bool
) -> None:
    """Allow traffic in the default namespace, and make the first nodes route reflectors."""
    async with EtcdClient([endpoint]) as client:
        resources = ResourceClient(EtcdDatastore(client), clock, rng)
        # Calico's controllers may have been faster.
        with contextlib.suppress(AlreadyExistsError):
            await resources.create(namespace_profile({"metadata": {"name": "default"}}))
        if not reflectors:
            return
        for name in nodes[:REFLECTORS]:
            node = await resources.get("Node", name)
            node["metadata"].setdefault("labels", {})["route-reflector"] = "true"
            node["spec"]["bgp"]["routeReflectorClusterID"] = "244.0.0.1"
            await resources.update(node)
        spec = {"nodeSelector": "all()", "peerSelector": "has(route-reflector)"}
        await resources.create(new_resource("BGPPeer", "reflectors", spec))


async def release_block(endpoint: str, address: str, clock: Clock) -> bool:
    """Release the block of an address from its node, as soon as it is empty; False if it stays."""
    ip = parse_ip(address)
    async with EtcdClient([endpoint]) as client:
        ipam = Ipam(EtcdDatastore(client), clock)
        end = clock.monotonic() + EMPTY_S
        while clock.monotonic() < end:
            for block in await ipam.blocks():
                if ip in Prefix.parse(str(block.cidr)):
                    with contextlib.suppress(BlockNotEmptyError):
                        await ipam.release_block_affinity(block, must_be_empty=True)
                        return True
            await asyncio.sleep(POLL_S)
        return False
