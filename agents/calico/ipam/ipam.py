"""Ipam: libcalico's IPAM interface for one datastore.

Source: projectcalico/calico libcalico-go/lib/ipam/interface.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.ipam.affinity import CONFLICTS, RETRIES, Affinities
from podwire.agents.calico.ipam.assign import Assigner
from podwire.agents.calico.ipam.core.block import AllocationBlock
from podwire.agents.calico.ipam.core.errors import MAX_RETRIES_TEXT, ClaimConflictError, IpamError
from podwire.agents.calico.ipam.core.model import (
    CONFIG_KEY,
    IpamConfig,
    block_key,
    block_prefix,
)
from podwire.agents.calico.ipam.core.pools import (
    BlockUtilization,
    Pool,
    PoolUtilization,
    pool_of,
    read_pools,
)
from podwire.agents.calico.ipam.release import ReleaseOutcome, Releaser
from podwire.agents.calico.resources.errors import DoesNotExistError
from podwire.agents.calico.resources.kinds import resource_prefix
from podwire.agents.calico.resources.net import read_cidr
from podwire.agents.calico.store.datastore import Create, KVPair, Query, Update
from podwire.emulator.net.addr import Addr, Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.agents.calico.ipam.assign import AssignRequest
    from podwire.agents.calico.ipam.core.block import Attribute, ReleaseOptions
    from podwire.agents.calico.ipam.core.view import Assignments
    from podwire.agents.calico.ipam.release import ReleaseOutcome
    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.base.clock import Clock


class Ipam:
    """IPAM; ``clock`` gives the time of claims and the first sequence numbers.

    All methods can run concurrently, here and on other hosts.  They raise DatastoreError and its
    subclasses, and EtcdError when the datastore cannot be reached.
    """

    def __init__(
        self,
        datastore: Datastore,
        clock: Clock,
        on_assignment: Callable[[AllocationBlock], None] = lambda block: None,
    ) -> None:
        """``on_assignment`` receives each block from which addresses have been assigned."""
        self._datastore = datastore
        self._affinities = Affinities(datastore, clock)
        self._assigner = Assigner(datastore, self._affinities, clock, on_assignment)
        self._releaser = Releaser(datastore, self._affinities, self._assigner.invalidate)

    # Assigning ---------------------------------------------------------------------------------

    async def auto_assign(self, request: AssignRequest) -> Assignments:
        """Assign free addresses to a host; ``Assigner.auto_assign`` lists the errors."""
        return await self._assigner.auto_assign(request)

    async def assign_ip(
        self,
        host: str,
        ip: Addr,
        handle: str | None = None,
        secondary: Mapping[str, str] | None = None,
    ) -> None:
        """Assign a specific address; raise AlreadyExistsError if it is in use."""
        await self._assigner.assign_ip(host, ip, handle, secondary)

    # Releasing ---------------------------------------------------------------------------------

    async def release_ips(self, *options: ReleaseOptions) -> ReleaseOutcome:
        """Release addresses; an error in one block is returned, and does not stop the others."""
        return await self._releaser.release_ips(options)

    async def release_by_handle(self, handle: str) -> None:
        """Release all addresses of a handle; raise DoesNotExistError if it is unknown."""
        await self._releaser.release_by_handle(handle)

    # Affinities --------------------------------------------------------------------------------

    async def release_block_affinity(self, block: AllocationBlock, *, must_be_empty: bool) -> None:
        """Release a block from the host that owns it."""
        if not block.host:
            return
        try:
            await self._affinities.release(block.host, block.cidr, must_be_empty=must_be_empty)
        except ClaimConflictError, DoesNotExistError:
            return

    async def release_pool_affinities(self, pool: Prefix) -> None:
        """Release every host's blocks within a pool; their addresses stay assigned."""
        await self._affinities.release_pool(pool)

    async def mark_host(self, host: str) -> None:
        """Create the key that marks a host as having IPAM data."""
        await self._affinities.mark_host(host)

    async def remove_host(self, host: str) -> None:
        """Release a host's blocks and delete its key; its addresses stay assigned."""
        await self._affinities.remove_host(host)

    # Asking ------------------------------------------------------------------------------------

    async def pools(self) -> tuple[Pool, ...]:
        """Read all IP pools, including disabled ones."""
        query = Query(resource_prefix("IPPool"), prefix=True)
        return read_pools((await self._datastore.read(query)).results[0])

    async def assignment(self, ip: Addr) -> Attribute:
        """The attributes of an assigned address; DoesNotExistError if it is not assigned."""
        pool = pool_of(await self.pools(), ip)
        if pool is None or pool.disabled:
            raise DoesNotExistError(format_ip(ip), "No valid IPPool")
        key = block_key(Prefix.of(ip, pool.block_size))
        found = (await self._datastore.read(Query(key))).one(0)
        if found is None:
            raise DoesNotExistError(key)
        holder = AllocationBlock.from_value(found.value).holder(ip)
        if holder is None:
            raise DoesNotExistError(format_ip(ip), "IP is unassigned")
        return holder

    async def blocks(self) -> tuple[AllocationBlock, ...]:
        """All blocks of both families."""
        snapshot = await self._datastore.read(
            *(Query(block_prefix(version), prefix=True) for version in (4, 6))
        )
        return tuple(
            AllocationBlock.from_value(kvp.value) for found in snapshot.results for kvp in found
        )

    async def utilization(self, wanted: Sequence[str] = ()) -> tuple[PoolUtilization, ...]:
        """Usage of pools given by name or CIDR; by default of all, and of orphaned blocks."""
        pools = [
            pool
            for pool in await self.pools()
            if not wanted or pool.name in wanted or str(pool.cidr) in wanted
        ]
        blocks: dict[str, list[BlockUtilization]] = {pool.name: [] for pool in pools}
        orphans: list[BlockUtilization] = []
        for block in await self.blocks():
            home = next((pool for pool in pools if pool.cidr.overlaps(block.cidr)), None)
            use = BlockUtilization(block.cidr, block.cidr.size, len(block.unallocated))
            (blocks[home.name] if home else orphans).append(use)
        found = [PoolUtilization(pool.name, pool.cidr, tuple(blocks[pool.name])) for pool in pools]
        if not wanted:
            everything = read_cidr("0.0.0.0/0")
            found.append(PoolUtilization("orphaned allocation blocks", everything, tuple(orphans)))
        return tuple(found)

    # Configuration -----------------------------------------------------------------------------

    async def config(self) -> IpamConfig:
        """The cluster's settings; defaults are returned but not stored."""
        found = (await self._datastore.read(Query(CONFIG_KEY))).one(0)
        return IpamConfig.from_value(found.value) if found else IpamConfig()

    async def set_config(self, config: IpamConfig) -> None:
        """Change the cluster's settings; IpamError if they contradict each other."""
        for _ in range(RETRIES):
            found = (await self._datastore.read(Query(CONFIG_KEY))).one(0)
            current = IpamConfig.from_value(found.value) if found else IpamConfig()
            if current == config:
                return
            if not config.strict_affinity and not config.auto_allocate_blocks:
                raise IpamError(
                    "Cannot disable 'StrictAffinity' and 'AutoAllocateBlocks' at the same time"
                )
            if config.max_blocks_per_host > 0 and not config.strict_affinity:
                raise IpamError("MaxBlocksPerHost requires StrictAffinity to be enabled")
            value = config.to_value()
            try:
                await self._datastore.commit(
                    Update(KVPair(CONFIG_KEY, value, found.revision))
                    if found
                    else Create(CONFIG_KEY, value)
                )
            except CONFLICTS:
                continue
            return
        raise IpamError(MAX_RETRIES_TEXT)
