"""A Calico datastore with pools and nodes, in memory or on our etcd, for IPAM's tests."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from podwire.agents.calico.ipam.assign import AssignRequest
from podwire.agents.calico.ipam.core.block import AllocationBlock, ReleaseOptions
from podwire.agents.calico.ipam.core.model import block_key
from podwire.agents.calico.ipam.ipam import Ipam
from podwire.agents.calico.resources.kinds import new_resource, resource_key, to_stored
from podwire.agents.calico.resources.net import read_cidr, read_ip
from podwire.agents.calico.store.datastore import (
    Create,
    Delete,
    EtcdDatastore,
    KVPair,
    Query,
    Update,
)
from podwire.emulator.base.clock import Clock
from podwire.emulator.net.addr import Addr, format_ip
from podwire.etcd.client import EtcdClient
from tests.support.etcd.etcd_servers import memory_etcd
from tests.support.networks.calico_memory import MemoryDatastore

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from podwire.agents.calico.ipam.core.view import Assignments
    from podwire.agents.calico.store.datastore import Datastore

EPOCH_S = 1767225600.0


class Cluster:
    """IPAM of a cluster whose clock advances only when ``now_s`` is changed."""

    def __init__(self, store: Datastore) -> None:
        self.store = store
        self.now_s = 0.0
        self.clock = Clock(lambda: self.now_s, EPOCH_S)
        self.ipam = Ipam(store, self.clock)

    async def put(self, resource: dict[str, Any]) -> None:
        """Write a resource over whatever is there."""

        key = resource_key(
            resource["kind"],
            resource["metadata"]["name"],
            resource["metadata"].get("namespace", ""),
        )
        found = (await self.store.read(Query(key))).one(0)
        stored = to_stored(resource)
        await self.store.commit(
            Update(KVPair(key, stored, found.revision)) if found else Create(key, stored)
        )

    async def pool(self, name: str, cidr: str, **spec: object) -> None:
        await self.put(new_resource("IPPool", name, {"cidr": cidr, **spec}))

    async def node(self, *names: str, **labels: str) -> None:
        for name in names:
            await self.put(new_resource("Node", name, {}, labels=labels))

    async def remove(self, kind: str, name: str) -> None:

        await self.store.commit(Delete(resource_key(kind, name)))

    async def take(self, host: str, count: int = 1, **request: Any) -> Assignments:
        pools = tuple(read_cidr(text) for text in request.pop("pools", ()))
        return await self.ipam.auto_assign(AssignRequest(host, count, pools=pools, **request))

    async def ips(self, host: str, count: int = 1, **request: Any) -> list[str]:
        """Assign addresses, and return them as strings."""
        return [format_ip(ip) for ip in (await self.take(host, count, **request)).ips]

    async def free(self, *ips: str) -> Sequence[Addr]:
        outcome = await self.ipam.release_ips(*(ReleaseOptions(read_ip(ip)) for ip in ips))
        if outcome.failure is not None:
            raise outcome.failure
        return outcome.unallocated

    async def keys(self, prefix: str = "/calico/ipam/v2/") -> list[str]:
        """IPAM's keys without their common beginning."""
        found = (await self.store.read(Query(prefix, prefix=True))).results[0]
        return [kvp.key.removeprefix("/calico/ipam/v2/") for kvp in found]

    async def held_by(self, handle: str) -> list[Addr]:
        """The addresses of a handle."""
        return [ip for block in await self.ipam.blocks() for ip in block.ips_by_handle(handle)]

    async def block(self, cidr: str) -> AllocationBlock:
        found = (await self.store.read(Query(block_key(read_cidr(cidr))))).one(0)
        assert found is not None, f"no block {cidr}"
        return AllocationBlock.from_value(found.value)


@contextlib.asynccontextmanager
async def cluster(kind: str = "memory") -> AsyncIterator[Cluster]:
    """A cluster on a datastore of a kind: "memory" or "etcd"."""
    if kind == "memory":
        yield Cluster(MemoryDatastore())
        return
    async with memory_etcd() as server, EtcdClient([server.endpoint]) as client:
        yield Cluster(EtcdDatastore(client))
