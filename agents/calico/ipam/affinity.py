"""Block affinities: hosts claim, confirm and release blocks.

An affinity, also called a host's claim, is pending, confirmed or pendingDeletion; the host owns the
block only once it is confirmed.  A block is created and its affinity confirmed in one commit; both
are also removed in one. Source: projectcalico/calico
libcalico-go/lib/ipam/ipam_block_reader_writer.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.ipam.core.block import AllocationBlock
from podwire.agents.calico.ipam.core.errors import (
    MAX_RETRIES_TEXT,
    BlockNotEmptyError,
    ClaimConflictError,
    IpamError,
)
from podwire.agents.calico.ipam.core.model import (
    CONFIRMED,
    HOST_PREFIX,
    PENDING,
    PENDING_DELETION,
    Affinity,
    affinity_key,
    affinity_prefix,
    affinity_value,
    block_key,
    host_key,
)
from podwire.agents.calico.ipam.core.view import (
    Candidate,
    affinity_name,
    create_block,
)
from podwire.agents.calico.resources.errors import (
    AlreadyExistsError,
    DoesNotExistError,
    UpdateConflictError,
)
from podwire.agents.calico.store.datastore import Create, Delete, KVPair, Query, Update

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.calico.store.datastore import Datastore, Write
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.addr import Prefix

# Update conflicts after which a request gives up (libcalico-go's datastoreRetries).
RETRIES: Final = 100
# Errors of a commit that conflicts with another client's: read again and retry.
CONFLICTS: Final = (AlreadyExistsError, UpdateConflictError, DoesNotExistError)


class Affinities:
    """Affinities in one datastore; all methods raise EtcdError when it cannot be reached."""

    def __init__(self, datastore: Datastore, clock: Clock) -> None:
        self._datastore = datastore
        self._clock = clock

    def now_ns(self) -> int:
        """Unix time in nanoseconds."""
        return int(self._clock.time() * 1e9)

    def new_block(self, affinity: Affinity) -> Candidate:
        """A new block for an affinity; the commit that assigns from it also creates it."""
        return create_block(affinity, now_ns=self.now_ns(), claim_time=self._clock.rfc3339())

    async def of_host(self, host: str, version: int) -> tuple[Affinity, ...]:
        """A host's claims in key order."""
        prefix = affinity_prefix(host, version)
        found = (await self._datastore.read(Query(prefix, prefix=True))).results[0]
        return read_affinities(found)

    async def claim_pending(self, host: str, cidr: Prefix) -> Affinity | None:
        """Create a pending affinity; returns None if the host has one for this block already."""
        key, value = affinity_key(host, cidr), affinity_value(PENDING)
        try:
            revision = await self._datastore.commit(Create(key, value))
        except AlreadyExistsError:
            return None
        return Affinity(host, cidr, PENDING, KVPair(key, value, revision))

    async def drop_stale(self, affinity: Affinity) -> None:
        """Delete an invalid affinity; it is no error if it has changed or is gone."""
        try:
            await self._datastore.commit(Delete(affinity.kvp.key, affinity.kvp.revision))
        except UpdateConflictError, DoesNotExistError:
            return

    async def release(
        self,
        host: str,
        cidr: Prefix,
        *,
        must_be_empty: bool,
        sequence_number: int | None = None,
    ) -> None:
        """Release a block: it is deleted if empty, else it stays without an affinity.

        Raises DoesNotExistError if the affinity or block does not exist, ClaimConflictError if the
        block belongs to another host (then the stale affinity is deleted), BlockNotEmptyError, and
        IpamError if the block is no longer at ``sequence_number``.
        """
        for _ in range(RETRIES):
            try:
                if await self._release_once(host, cidr, must_be_empty, sequence_number):
                    return
            except UpdateConflictError, AlreadyExistsError:
                continue
        raise IpamError(MAX_RETRIES_TEXT)

    async def _release_once(
        self, host: str, cidr: Prefix, must_be_empty: bool, sequence_number: int | None
    ) -> bool:
        affinity, kvp = await self._read(host, cidr)
        if affinity is None:
            raise DoesNotExistError(f"BlockAffinityKey(cidr={cidr}, host={host})")
        if kvp is None:
            if affinity.state != PENDING_DELETION:
                raise DoesNotExistError(f"BlockKey(cidr={cidr})")
            await self.drop_stale(affinity)
            return True
        block = AllocationBlock.from_value(kvp.value)
        if block.affinity not in (None, affinity_name(host)):
            await self.drop_stale(affinity)
            raise ClaimConflictError(cidr)
        if sequence_number is not None and sequence_number != block.sequence_number:
            await self._keep(affinity, block)
            raise IpamError("IPAM block updated since we last read it")
        if must_be_empty and not block.is_empty():
            await self._keep(affinity, block)
            raise BlockNotEmptyError(cidr)
        marked = affinity.kvp.with_value(affinity_value(PENDING_DELETION))
        revision = await self._datastore.commit(Update(marked))
        if block.is_empty():
            removal: Write = Delete(kvp.key, kvp.revision)
        else:
            block.affinity = None
            block.affinity_claim_time = None
            block.sequence_number += 1
            removal = Update(kvp.with_value(block.to_value()))
        try:
            await self._datastore.commit(removal, Delete(affinity.kvp.key, revision))
        except DoesNotExistError:
            return False
        return True

    async def _keep(self, affinity: Affinity, block: AllocationBlock) -> None:
        """Confirm an affinity again that was pendingDeletion: the block is still in use."""
        if affinity.state == PENDING_DELETION and block.affinity is not None:
            confirmed = affinity.kvp.with_value(affinity_value(CONFIRMED))
            await self._datastore.commit(Update(confirmed))

    async def _drop_orphan(self, affinity: Affinity) -> None:
        """Delete an affinity whose block does not exist."""
        now, kvp = await self._read(affinity.host, affinity.cidr)
        if now is not None and kvp is None:
            await self.drop_stale(now)

    async def release_pool(self, pool: Prefix) -> None:
        """Release all blocks within a pool, of all hosts."""
        for _ in range(RETRIES):
            found = (await self._datastore.read(Query(HOST_PREFIX, prefix=True))).results[0]
            claims = [each for each in read_affinities(found) if pool.covers(each.cidr)]
            conflict = False
            for claim in claims:
                try:
                    await self.release(claim.host, claim.cidr, must_be_empty=False)
                except ClaimConflictError:
                    conflict = True
                except DoesNotExistError:
                    await self._drop_orphan(claim)
            if not conflict:
                return
        raise IpamError(MAX_RETRIES_TEXT)

    async def remove_host(self, host: str) -> None:
        """Release all blocks of a host and delete its key; its addresses stay assigned."""
        for version in (4, 6):
            for affinity in await self.of_host(host, version):
                try:
                    await self.release(host, affinity.cidr, must_be_empty=False)
                except ClaimConflictError:
                    continue
                except DoesNotExistError:
                    await self._drop_orphan(affinity)
        try:
            await self._datastore.commit(Delete(host_key(host)))
        except DoesNotExistError:
            return

    async def mark_host(self, host: str) -> None:
        """Create the key that marks a host with IPAM data."""
        try:
            await self._datastore.commit(Create(host_key(host), {}))
        except AlreadyExistsError:
            return

    async def _read(self, host: str, cidr: Prefix) -> tuple[Affinity | None, KVPair | None]:
        snapshot = await self._datastore.read(
            Query(affinity_key(host, cidr)), Query(block_key(cidr))
        )
        found = snapshot.one(0)
        return (Affinity.read(found) if found else None), snapshot.one(1)


def read_affinities(found: Iterable[KVPair]) -> tuple[Affinity, ...]:
    """The affinities among stored pairs."""
    return tuple(claim for kvp in found if (claim := Affinity.read(kvp)) is not None)
