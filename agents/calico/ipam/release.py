"""Releases addresses: single ones, or all of a handle.

Source: projectcalico/calico libcalico-go/lib/ipam/ipam.go ReleaseIPs, ReleaseByHandle.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.ipam.affinity import CONFLICTS, RETRIES
from podwire.agents.calico.ipam.core.block import AllocationBlock, ReleaseOptions
from podwire.agents.calico.ipam.core.errors import (
    MAX_RETRIES_TEXT,
    BlockNotEmptyError,
    ClaimConflictError,
    IpamError,
)
from podwire.agents.calico.ipam.core.model import (
    Handle,
    block_key,
    block_of_key,
    block_prefix,
    handle_key,
)
from podwire.agents.calico.ipam.core.pools import pool_of, pool_of_block, read_pools
from podwire.agents.calico.ipam.core.view import handle_write
from podwire.agents.calico.resources.errors import (
    DatastoreError,
    DoesNotExistError,
    UpdateConflictError,
)
from podwire.agents.calico.resources.kinds import labels_of, resource_key, resource_prefix
from podwire.agents.calico.resources.net import read_cidr
from podwire.agents.calico.store.datastore import MAX_TXN_OPS, Delete, Query, Update
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.calico.ipam.affinity import Affinities
    from podwire.agents.calico.ipam.core.pools import Pool
    from podwire.agents.calico.store.datastore import Datastore, KVPair, Write
    from podwire.emulator.net.addr import Addr

# Handles that are updated in one transaction with their block: etcd's limit, less the block.
HANDLES_PER_TXN: Final = MAX_TXN_OPS - 1


@value_class
class ReleaseOutcome:
    """The result of ``release_ips``: ``released`` includes those that were ``unallocated`` before.

    ``failure`` is the first error; the addresses of its block were not released.
    """

    unallocated: tuple[Addr, ...]
    released: tuple[ReleaseOptions, ...]
    failure: DatastoreError | None = None


class Releaser:
    """Releases addresses in one datastore."""

    def __init__(
        self, datastore: Datastore, affinities: Affinities, on_release: Callable[[Prefix], None]
    ) -> None:
        """``on_release`` is called with every block of which an address was released."""
        self._datastore = datastore
        self._affinities = affinities
        self._on_release = on_release

    async def release_ips(self, options: Sequence[ReleaseOptions]) -> ReleaseOutcome:
        """Release addresses, block by block; an error in one block does not stop the others."""
        query = Query(resource_prefix("IPPool"), prefix=True)
        pools = read_pools((await self._datastore.read(query)).results[0])
        unallocated: list[Addr] = []
        released: list[ReleaseOptions] = []
        failure: DatastoreError | None = None
        by_block: dict[Prefix, list[ReleaseOptions]] = {}
        outside: list[ReleaseOptions] = []
        for each in options:
            pool = pool_of(pools, each.address)
            if pool is None:
                outside.append(each)
            else:
                by_block.setdefault(Prefix.of(each.address, pool.block_size), []).append(each)
        if outside:
            unallocated += await self._find_blocks(outside, by_block)
        for cidr, group in by_block.items():
            try:
                unallocated += await self._release_from(cidr, group, pools)
            except DatastoreError as error:
                failure = failure or error
            else:
                released += group
        return ReleaseOutcome(tuple(unallocated), tuple(released), failure)

    async def _find_blocks(
        self, outside: Sequence[ReleaseOptions], by_block: dict[Prefix, list[ReleaseOptions]]
    ) -> list[Addr]:
        """Find the blocks of addresses whose pool is deleted; return addresses without a block."""
        found = await self._datastore.read(
            *(Query(block_prefix(version), prefix=True) for version in (4, 6))
        )
        blocks = [block_of_key(kvp.key) for kvps in found.results for kvp in kvps]
        nowhere: list[Addr] = []
        for each in outside:
            cidr = next((one for one in blocks if one and each.address in one), None)
            if cidr is None:
                nowhere.append(each.address)
            else:
                by_block.setdefault(cidr, []).append(each)
        return nowhere

    async def _release_from(
        self, cidr: Prefix, group: Sequence[ReleaseOptions], pools: Sequence[Pool]
    ) -> tuple[Addr, ...]:
        unallocated: tuple[Addr, ...] = ()

        def release(block: AllocationBlock) -> dict[str, int]:
            nonlocal unallocated
            unallocated, by_handle = block.release(group)
            return (
                by_handle if len(unallocated) < len({each.address for each in group}) else {"": 0}
            )

        if not await self._change(cidr, release, pools):
            return tuple(dict.fromkeys(each.address for each in group))
        return unallocated

    async def release_by_handle(self, handle: str) -> None:
        """Release all addresses of a handle; raises DoesNotExistError if it does not exist."""
        handle = handle.split("\r")[0]
        snapshot = await self._datastore.read(
            Query(handle_key(handle)), Query(resource_prefix("IPPool"), prefix=True)
        )
        found = snapshot.one(0)
        if found is None:
            raise DoesNotExistError(handle)
        pools = read_pools(snapshot.results[1])
        known = Handle.read(found)
        freed: dict[str, int] = {}
        for text in known.blocks:

            def release(block: AllocationBlock, text: str = text) -> dict[str, int]:
                freed[text] = block.release_by_handle(handle)
                return {handle: freed[text]}

            await self._change(read_cidr(text), release, pools, known)
        if freed != known.blocks:
            await self._drop_overcount(handle)

    async def _drop_overcount(self, handle: str) -> None:
        """Delete a handle that counts addresses which no block assigns to it."""
        for _ in range(RETRIES):
            found = (await self._datastore.read(Query(handle_key(handle)))).one(0)
            if found is None:
                return
            keys = [block_key(read_cidr(text)) for text in Handle.read(found).blocks]
            blocks = await self._datastore.read(*(Query(key) for key in keys))
            if any(
                AllocationBlock.from_value(kvp.value).ips_by_handle(handle)
                for kvps in blocks.results
                for kvp in kvps
            ):
                return
            try:
                await self._datastore.commit(Delete(found.key, found.revision))
            except CONFLICTS:
                continue
            return

    async def _change(
        self,
        cidr: Prefix,
        release: Callable[[AllocationBlock], dict[str, int]],
        pools: Sequence[Pool],
        known: Handle | None = None,
    ) -> bool:
        """Apply ``release`` to a block and update its handles; False if the block does not exist.

        ``release`` returns how many addresses each handle lost; ``known`` is a handle that was just
        read.
        """
        for _ in range(RETRIES):
            kvp = (await self._datastore.read(Query(block_key(cidr)))).one(0)
            if kvp is None:
                return False
            block = AllocationBlock.from_value(kvp.value)
            before = len(block.unallocated)
            freed = release(block)
            if len(block.unallocated) == before:
                return True
            together = dict(list(freed.items())[:HANDLES_PER_TXN])
            try:
                await self._datastore.commit(
                    _block_write(kvp, block), *await self._handle_writes(together, cidr, known)
                )
            except CONFLICTS:
                known = None
                continue
            self._on_release(cidr)
            for handle, count in list(freed.items())[HANDLES_PER_TXN:]:
                await self._decrement_handle(handle, cidr, count)
            await self._release_unselected(block, pools)
            return True
        raise IpamError(MAX_RETRIES_TEXT)

    async def _decrement_handle(self, handle: str, cidr: Prefix, count: int) -> None:
        """Update a handle that did not fit into its block's transaction."""
        for _ in range(RETRIES):
            writes = await self._handle_writes({handle: count}, cidr, None)
            try:
                if writes:
                    await self._datastore.commit(*writes)
            except CONFLICTS:
                continue
            return
        raise IpamError(MAX_RETRIES_TEXT)

    async def _handle_writes(
        self, freed: dict[str, int], cidr: Prefix, known: Handle | None
    ) -> list[Write]:
        handles = [handle for handle, count in freed.items() if handle and count]
        others = [each for each in handles if known is None or each != known.handle_id]
        found: dict[str, Handle | None] = {known.handle_id: known} if known is not None else {}
        if others:
            snapshot = await self._datastore.read(*(Query(handle_key(each)) for each in others))
            for index, handle in enumerate(others):
                kvp = snapshot.one(index)
                found[handle] = Handle.read(kvp) if kvp else None
        writes: list[Write] = []
        for handle in handles:
            change = handle_write(handle, found[handle], cidr, -freed[handle])
            if change is not None:
                writes.append(change)
        return writes

    async def _release_unselected(self, block: AllocationBlock, pools: Sequence[Pool]) -> None:
        """Release an empty block if its pool no longer selects its node."""
        pool = pool_of_block(pools, block.cidr)
        if not block.host or not block.is_empty() or pool is None:
            return
        if pool.node_selector == "all()" or pool.disabled:
            return
        node = (await self._datastore.read(Query(resource_key("Node", block.host)))).one(0)
        if node is None or pool.selects_node(labels_of(node.value)):
            return
        try:
            await self._affinities.release(block.host, block.cidr, must_be_empty=True)
        except BlockNotEmptyError, ClaimConflictError, DoesNotExistError, UpdateConflictError:
            return


def _block_write(kvp: KVPair, block: AllocationBlock) -> Write:
    """The write of a block; one without an affinity is deleted with its last address."""
    if block.affinity is None and block.is_empty():
        return Delete(kvp.key, kvp.revision)
    block.sequence_number += 1
    return Update(kvp.with_value(block.to_value()))
