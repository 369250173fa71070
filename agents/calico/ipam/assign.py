"""Assigns addresses: any from a host's blocks, or a specific one.

The package ``agents.calico.ipam`` describes the records, states and invariants.

Source: projectcalico/calico libcalico-go/lib/ipam/ipam.go autoAssign, AssignIP.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.ipam.affinity import CONFLICTS, RETRIES, read_affinities
from podwire.agents.calico.ipam.core.block import AllocationBlock
from podwire.agents.calico.ipam.core.errors import (
    MAX_RETRIES_TEXT,
    BlockLimitError,
    BlockNotEmptyError,
    ClaimConflictError,
    IpamError,
)
from podwire.agents.calico.ipam.core.model import (
    CONFIG_KEY,
    Affinity,
    Handle,
    IpamConfig,
    affinity_key,
    affinity_prefix,
    block_key,
    block_of_key,
    block_prefix,
    handle_key,
)
from podwire.agents.calico.ipam.core.order import block_order, sorted_blocks
from podwire.agents.calico.ipam.core.pools import (
    Pool,
    Reservations,
    allowed_for,
    choose_pools,
    pool_of,
    pool_of_block,
    read_pools,
)
from podwire.agents.calico.ipam.core.view import (
    RECLAIM_AGE_S,
    Assignments,
    Candidate,
    MissingBlock,
    StaleAffinity,
    View,
    affinity_name,
    check_affinity,
    find_to_borrow,
    find_unclaimed,
    handle_write,
    max_blocks,
)
from podwire.agents.calico.resources.errors import AlreadyExistsError, DoesNotExistError
from podwire.agents.calico.resources.kinds import labels_of, resource_key, resource_prefix
from podwire.agents.calico.store.datastore import MAX_TXN_OPS, Check, KVPair, Query, Unchanged
from podwire.emulator.base.values import value_class
from podwire.emulator.kube.apimachinery.times import parse_rfc3339
from podwire.emulator.net.addr import Addr, Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from podwire.agents.calico.ipam.affinity import Affinities
    from podwire.agents.calico.store.datastore import Datastore, Write
    from podwire.emulator.base.clock import Clock

# A host first reads this many blocks, in its own order, when it needs a new one; only if none of
# them is free does it read all blocks.
FIRST_BLOCKS: Final = 4


@value_class
class AssignRequest:
    """``count`` addresses for a host.

    ``pools`` restricts it to these pools and ignores their selectors; ``use`` is Workload or
    Tunnel; ``namespace_labels`` None: not for a pod; ``max_blocks`` 0: only the cluster's limit
    applies; ``preferred`` is assigned if it is free in the block that is used.
    """

    host: str
    count: int = 1
    handle: str | None = None
    secondary: Mapping[str, str] | None = None
    pools: tuple[Prefix, ...] = ()
    use: str = "Workload"
    namespace_labels: Mapping[str, str] | None = None
    max_blocks: int = 0
    version: int = 4
    preferred: Addr | None = None


class CachedBlock(NamedTuple):
    """A host's block as its last assignment wrote it, to assign the next address without reading.

    ``guards`` are the conditions under which it is still valid.  It is used only for requests with
    the same ``selection``, which would choose the same pools.
    """

    selection: tuple[object, ...]
    view: View
    block: AllocationBlock
    kvp: KVPair
    guards: tuple[Write, ...]


class Assigner:
    """Assigns addresses in one datastore."""

    def __init__(
        self,
        datastore: Datastore,
        affinities: Affinities,
        clock: Clock,
        on_assignment: Callable[[AllocationBlock], None] = lambda block: None,
    ) -> None:
        self._on_assignment = on_assignment
        self._datastore = datastore
        self._affinities = affinities
        self._clock = clock
        # The blocks that each host owned last: read together with its affinities, not after them.
        self._seen: dict[tuple[str, int], tuple[Prefix, ...]] = {}
        # The block of each host's last assignment.
        self._cached: dict[tuple[str, int], CachedBlock] = {}

    async def auto_assign(self, request: AssignRequest) -> Assignments:
        """Assign from the host's blocks, then new ones, then others' unless StrictAffinity is set.

        It is no error if there are fewer addresses than requested, see ``Assignments.shortfall``.
        Raises NoPoolError, DoesNotExistError if the Node does not exist, BlockLimitError,
        IpamError.
        """
        return await _AutoAssign(self, self._affinities, request).run()

    async def assign_ip(
        self,
        host: str,
        ip: Addr,
        handle: str | None = None,
        secondary: Mapping[str, str] | None = None,
    ) -> None:
        """Assign one address; AlreadyExistsError if it is in use, IpamError if it is in no pool."""
        for _ in range(RETRIES):
            pools_found, config = (
                await self._datastore.read(
                    Query(resource_prefix("IPPool"), prefix=True), Query(CONFIG_KEY)
                )
            ).results
            pool = pool_of((each for each in read_pools(pools_found) if not each.disabled), ip)
            if pool is None:
                raise IpamError("The provided IP address is not in a configured pool")
            strict = _config(config).strict_affinity
            candidate, known = await self._block_for(host, Prefix.of(ip, pool.block_size), handle)
            if candidate is None:
                continue
            block = candidate.block
            if strict and block.affinity is None:
                raise IpamError(f"Attempt to assign from block {block.cidr} with no affinity")
            if strict and block.affinity != affinity_name(host):
                raise IpamError("Block host affinity does not match")
            if not block.assign(ip, handle, dict(secondary) if secondary is not None else None):
                raise AlreadyExistsError(format_ip(ip), "Address already assigned in block")
            if await self.commit(candidate, 1, handle, known):
                return
        raise IpamError(MAX_RETRIES_TEXT)

    async def _block_for(
        self, host: str, cidr: Prefix, handle: str | None
    ) -> tuple[Candidate | None, Handle | None]:
        """The block of an address; if there is none, claim it and return None: read again."""
        snapshot = await self._datastore.read(
            Query(block_key(cidr)),
            Query(affinity_key(host, cidr)),
            *([Query(handle_key(handle))] if handle is not None else ()),
        )
        kvp, claim = snapshot.one(0), snapshot.one(1)
        held = snapshot.one(2) if handle is not None else None
        known = Handle.read(held) if held else None
        affinity = Affinity.read(claim) if claim else None
        if kvp is None and affinity is None:
            await self._affinities.claim_pending(host, cidr)
            return None, known
        if kvp is None:
            assert affinity is not None, "checked above"
            return self._affinities.new_block(affinity), known
        if affinity is not None:
            found = check_affinity(affinity, kvp)
            if isinstance(found, Candidate):
                return found, known
        return Candidate(AllocationBlock.from_value(kvp.value), kvp), known

    async def commit(
        self, candidate: Candidate, count: int, handle: str | None, known: Handle | None
    ) -> int:
        """Write a block from which addresses were assigned, and their handle.

        Returns the revision, or 0 after an update conflict.
        """
        writes = [candidate.write(), *candidate.other_writes]
        if handle is not None:
            change = handle_write(handle, known, candidate.block.cidr, count)
            if change is not None:
                writes.append(change)
        try:
            revision = await self._datastore.commit(*writes)
        except CONFLICTS:
            return 0
        self._on_assignment(candidate.block)
        return revision

    def cache_block(
        self, request: AssignRequest, view: View, candidate: Candidate, at: int
    ) -> None:
        """Keep the block of an assignment, so that the next one need not read anything."""
        if candidate.kvp is None or candidate.other_writes:
            # The affinity was written, too, so the conditions are out of date.
            return
        cidr = candidate.block.cidr
        earlier: list[Write] = []
        for affinity in view.affinities:
            if affinity.cidr == cidr:
                break
            kvp = view.blocks.get(affinity.cidr)
            earlier.append(Check(block_key(affinity.cidr), kvp.revision if kvp else 0))
        else:
            # The block is another host's: whether to borrow again depends on all other blocks.
            return
        if len(view.guards) + len(earlier) + 2 > MAX_TXN_OPS:
            # More pools and reservations than one transaction can compare.
            return
        kvp = KVPair(block_key(cidr), None, at)
        cached = CachedBlock(
            _selection(request), view, candidate.block, kvp, (*view.guards, *earlier)
        )
        self._cached[request.host, request.version] = cached

    def take_cached(self, request: AssignRequest) -> CachedBlock | None:
        """Remove and return the block of a host's last assignment."""
        return self._cached.pop((request.host, request.version), None)

    def invalidate(self, cidr: Prefix) -> None:
        """Drop a block from the cache: an address of it was released."""
        for key, cached in list(self._cached.items()):
            if cached.block.cidr == cidr:
                del self._cached[key]

    async def view(self, request: AssignRequest) -> View:
        """Read everything that an assignment depends on, with the host's blocks."""
        seen = self._seen.get((request.host, request.version), ())
        snapshot = await self._datastore.read(
            Query(CONFIG_KEY),
            Query(resource_prefix("IPPool"), prefix=True),
            Query(resource_prefix("IPReservation"), prefix=True),
            Query(resource_key("Node", request.host)),
            Query(affinity_prefix(request.host, request.version), prefix=True),
            # No handle has an empty name.
            Query(handle_key(request.handle or "")),
            *(Query(block_key(cidr)) for cidr in seen),
        )
        config, pools, reserved, nodes, claims, _, *known = snapshot.results
        node, held = snapshot.one(3), snapshot.one(5)
        affinities = read_affinities(claims)
        blocks = _by_cidr(kvp for found in known for kvp in found)
        missing_cidrs = [each.cidr for each in affinities if each.cidr not in seen]
        if missing_cidrs:
            blocks |= await self.some_blocks(missing_cidrs)
        self._seen[request.host, request.version] = tuple(each.cidr for each in affinities)
        return View(
            _config(config),
            read_pools(pools),
            Reservations.read(reserved),
            labels_of(node.value) if node is not None else None,
            affinities,
            Handle.read(held) if held is not None else None,
            blocks,
            (
                *(Check(kvp.key, kvp.revision) for kvp in (*pools, *reserved, *claims)),
                Unchanged(resource_prefix("IPPool"), snapshot.revision),
                Unchanged(resource_prefix("IPReservation"), snapshot.revision),
                Unchanged(affinity_prefix(request.host, request.version), snapshot.revision),
                Check(CONFIG_KEY, config[0].revision if config else 0),
                Check(resource_key("Node", request.host), nodes[0].revision if nodes else 0),
            ),
        )

    async def existing_blocks(self, version: int) -> dict[Prefix, KVPair]:
        """All blocks of one family."""
        query = Query(block_prefix(version), prefix=True)
        return _by_cidr((await self._datastore.read(query)).results[0])

    async def some_blocks(self, cidrs: Iterable[Prefix]) -> dict[Prefix, KVPair]:
        """Read some blocks; those that do not exist are left out."""
        snapshot = await self._datastore.read(*(Query(block_key(cidr)) for cidr in cidrs))
        return _by_cidr(kvp for found in snapshot.results for kvp in found)

    def order(
        self, pools: Iterable[Pool], host: str, reserved: Iterable[Prefix]
    ) -> Iterator[Prefix]:
        """The unreserved blocks of some pools, in the order in which the host tries them."""
        now_ns = self._affinities.now_ns()
        for pool in pools:
            yield from block_order(
                pool.cidr, pool.block_size, host, now_ns=now_ns, without=reserved
            )

    def sorted_blocks(self, blocks: Iterable[Prefix], pool: Pool, host: str) -> list[Prefix]:
        """Return the ``blocks`` within a pool, in the order in which the host tries them."""
        now_ns = self._affinities.now_ns()
        return sorted_blocks(blocks, pool.cidr, pool.block_size, host, now_ns=now_ns)

    def age_s(self, claim_time: str | None) -> float:
        """Seconds since a block was claimed; infinite if the time is not stored."""
        claimed = parse_rfc3339(claim_time) if claim_time else None
        return float("inf") if claimed is None else self._clock.time() - claimed

    async def reclaim(self, host: str, cidr: Prefix, sequence_number: int) -> bool:
        """Release another host's empty block; returns False if it has changed concurrently."""
        try:
            await self._affinities.release(
                host, cidr, must_be_empty=True, sequence_number=sequence_number
            )
        except IpamError, DoesNotExistError:
            return False
        return True

    async def release_unselected(self, affinity: Affinity) -> None:
        """Release an empty block of a pool that no longer selects the host."""
        try:
            await self._affinities.release(affinity.host, affinity.cidr, must_be_empty=True)
        except BlockNotEmptyError, ClaimConflictError, DoesNotExistError:
            return


class _AutoAssign:
    """The state of one ``auto_assign`` request."""

    def __init__(self, assigner: Assigner, affinities: Affinities, request: AssignRequest) -> None:
        self._assigner = assigner
        self._affinities = affinities
        self._request = request
        self._result = Assignments(request.count, request.version)
        self._secondary = dict(request.secondary) if request.secondary is not None else None
        self._looked_for_unselected = False

    async def run(self) -> Assignments:
        if await self._assign_from_cached():
            return self._result
        lost = 0
        while len(self._result.ips) < self._request.count:
            got = len(self._result.ips)
            if not await self._step():
                break
            lost = 0 if len(self._result.ips) > got else lost + 1
            if lost > RETRIES:
                raise IpamError(MAX_RETRIES_TEXT)
        return self._result

    async def _assign_from_cached(self) -> bool:
        """Assign from the block of the last assignment, if nothing relevant has changed since."""
        cached, request = self._assigner.take_cached(self._request), self._request
        if cached is None:
            return False
        view, block = cached.view, cached.block
        same = cached.selection == _selection(request)
        if not same or block.free_count(view.reserved) < request.count:
            return False
        block.prefer(request.preferred)
        ips = block.auto_assign(request.count, request.handle, self._secondary, view.reserved)
        candidate = Candidate(block, cached.kvp, cached.guards)
        revision = await self._assigner.commit(candidate, len(ips), request.handle, None)
        if not revision:
            return False
        self._add(ips, block.cidr)
        self._assigner.cache_block(request, view, Candidate(block, cached.kvp), revision)
        return True

    def _add(self, ips: list[Addr], cidr: Prefix) -> None:
        self._result.ips.extend(ips)
        self._result.blocks.extend([cidr] * len(ips))

    async def _step(self) -> bool:
        """Read a snapshot and do one step; returns False if no more addresses are available."""
        view = await self._assigner.view(self._request)
        selecting, pools = self._choose(view)
        mine = [each for each in view.affinities if pool_of_block(pools, each.cidr) is not None]
        if not self._looked_for_unselected:
            self._looked_for_unselected = True
            await self._release_unselected(view, selecting)
        for affinity in mine:
            if view.reserved.covers(affinity.cidr):
                continue
            match check_affinity(affinity, view.blocks.get(affinity.cidr)):
                case StaleAffinity():
                    await self._affinities.drop_stale(affinity)
                    continue
                case MissingBlock():
                    candidate = self._affinities.new_block(affinity)
                case Candidate() as candidate:
                    pass
            if candidate.block.free_count(view.reserved) > 0:
                await self._assign_from(candidate, view)
                return True
        limit = max_blocks(view.config, self._request.max_blocks)
        if len(mine) >= limit:
            self._result.add_message(
                f"Need to allocate an IPAM block but could not - limit of {limit} blocks reached "
                "for this node"
            )
            raise BlockLimitError(self._result)
        if not view.config.auto_allocate_blocks:
            raise IpamError("failed to find or claim a block")
        if await self._claim(pools, view):
            return True
        if view.config.strict_affinity:
            self._result.add_message("No more free affine blocks and strict affinity enabled")
            return False
        return await self._borrow(pools, view)

    async def _release_unselected(self, view: View, selecting: tuple[Pool, ...]) -> None:
        """Release empty blocks of pools that no longer select the host."""
        for affinity in view.affinities:
            pool = pool_of_block(view.pools, affinity.cidr)
            if pool is None or pool.disabled or pool in selecting:
                continue
            if not pool.selects_node(view.node_labels or {}):
                await self._assigner.release_unselected(affinity)

    def _choose(self, view: View) -> tuple[tuple[Pool, ...], tuple[Pool, ...]]:
        """The pools that select the host, and those of them that allow the request's use."""
        request = self._request
        if view.node_labels is None:
            raise DoesNotExistError(f"Node({request.host})", "<nil>")
        selecting = choose_pools(
            view.pools,
            version=request.version,
            requested=request.pools,
            host=request.host,
            node_labels=view.node_labels,
            namespace_labels=request.namespace_labels,
        )
        return selecting, allowed_for(selecting, request.use)

    async def _assign_from(self, candidate: Candidate, view: View) -> None:
        request = self._request
        wanted = request.count - len(self._result.ips)
        candidate.block.prefer(request.preferred)
        ips = candidate.block.auto_assign(wanted, request.handle, self._secondary, view.reserved)
        revision = await self._assigner.commit(candidate, len(ips), request.handle, view.handle)
        if revision:
            self._add(ips, candidate.block.cidr)
            self._assigner.cache_block(request, view, candidate, revision)

    async def _claim(self, pools: tuple[Pool, ...], view: View) -> bool:
        """Claim another block and assign from it; returns False if there is none."""
        assigner, host = self._assigner, self._request.host
        first: list[Prefix] = []
        for cidr in assigner.order(pools, host, view.reserved):
            first.append(cidr)
            if len(first) == FIRST_BLOCKS:
                break
        found = find_unclaimed(first, await assigner.some_blocks(first), view.reserved, host)
        if found.cidr is None:
            existing = await assigner.existing_blocks(self._request.version)
            order = assigner.order(pools, host, view.reserved)
            found = find_unclaimed(order, existing, view.reserved, host)
        if found.cidr is not None:
            await self._claim_one(found.cidr, view)
            return True
        for block in found.empty:
            if assigner.age_s(block.affinity_claim_time) < RECLAIM_AGE_S:
                continue
            if await assigner.reclaim(block.host, block.cidr, block.sequence_number):
                await self._claim_one(block.cidr, view)
                return True
        return False

    async def _claim_one(self, cidr: Prefix, view: View) -> None:
        """Claim a block and assign from it; after a conflict, the next step reads again."""
        affinity = await self._affinities.claim_pending(self._request.host, cidr)
        if affinity is not None:
            candidate = self._affinities.new_block(affinity)
            if candidate.block.free_count(view.reserved) > 0:
                await self._assign_from(candidate, view)

    async def _borrow(self, pools: tuple[Pool, ...], view: View) -> bool:
        """Assign from another host's block; returns False, with a message, if all are full."""
        existing = await self._assigner.existing_blocks(self._request.version)
        exhausted: list[str] = []
        for pool in pools:
            order = self._assigner.sorted_blocks(existing, pool, self._request.host)
            candidate = find_to_borrow(order, existing, view.reserved)
            if candidate is not None:
                await self._assign_from(candidate, view)
                return True
            exhausted.append(str(pool.cidr))
        self._result.add_message(f"No IPs available in pools: [{' '.join(exhausted)}]")
        return False


def _selection(request: AssignRequest) -> tuple[object, ...]:
    """The fields of a request that determine its pools and blocks."""
    return request.pools, request.use, request.namespace_labels, request.max_blocks


def _config(found: tuple[KVPair, ...]) -> IpamConfig:
    return IpamConfig.from_value(found[0].value) if found else IpamConfig()


def _by_cidr(found: Iterable[KVPair]) -> dict[Prefix, KVPair]:
    return {cidr: kvp for kvp in found if (cidr := block_of_key(kvp.key)) is not None}
