"""The store over the etcd client."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.storage.epoch import KEY as EPOCH_KEY
from podwire.agents.apiserver.storage.epoch import Epoch
from podwire.agents.apiserver.storage.store import Stored, StoreEvent, Written
from podwire.emulator.kube.apimachinery.status import unavailable
from podwire.etcd.client import (
    Code,
    Delete,
    EtcdError,
    Get,
    RangeResult,
    mod_revision,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

    from podwire.etcd.client import EtcdClient, KeyValue, TxnResult, Watch

# One lease serves all keys of the same lifetime written within this time (upstream's leaseManager).
LEASE_REUSE_S = 60


class EtcdStore:
    """``Store`` over etcd.  Raises StatusError 503 when etcd does not answer.

    Its revisions are the resource versions of ``epoch``, not etcd's revisions.
    """

    def __init__(
        self, client: EtcdClient, monotonic: Callable[[], float], epoch: Epoch | None = None
    ) -> None:
        self._epoch = epoch or Epoch()
        self._client = client
        self._monotonic = monotonic
        # By lifetime in seconds: a lease's ID, and the monotonic time until which it is reused.
        self._leases: dict[int, tuple[int, float]] = {}

    async def load(self, prefix: bytes) -> tuple[list[Stored], int]:
        """See Store."""
        with _speaking:
            result = await self._client.get(prefix, prefix=True)
            if EPOCH_KEY.startswith(prefix):
                await self._reconcile_epoch(result.kvs)
        return [self._stored(kv) for kv in result.kvs], self._epoch.version(result.revision)

    async def _reconcile_epoch(self, kvs: Sequence[KeyValue]) -> None:
        """Adopt the epoch that is stored among ``kvs``, or store the current one if it is later."""
        if self._epoch.adopt(next((kv.value for kv in kvs if kv.key == EPOCH_KEY), b"")):
            return
        try:
            await self._client.put(EPOCH_KEY, str(self._epoch.number).encode())
        except EtcdError as error:
            # A full etcd still allows reads and deletions, with which users make room.
            if error.code is not Code.RESOURCE_EXHAUSTED:
                raise

    def _stored(self, kv: KeyValue) -> Stored:
        return Stored(kv.key, kv.value, self._epoch.version(kv.mod_revision))

    async def create(self, key: bytes, value: bytes, ttl_s: int = 0) -> Written:
        """See Store."""
        return await self.replace(key, value, 0, ttl_s)

    async def create_all(self, items: Sequence[tuple[bytes, bytes]], ttl_s: int = 0) -> Written:
        """See Store."""
        with _speaking:
            result = await self._client.put_new(items, lease=await self._lease(ttl_s))
        return Written(self._epoch.version(result.revision), None, result.done)

    async def replace(self, key: bytes, value: bytes, revision: int, ttl_s: int = 0) -> Written:
        """See Store."""
        with _speaking:
            lease = await self._lease(ttl_s) if ttl_s else 0
            result = await self._client.put_at(
                key, value, self._epoch.revision(revision), lease=lease
            )
        current = None if result.current is None else self._stored(result.current)
        return Written(self._epoch.version(result.revision), current, result.done)

    async def replace_all(self, items: Sequence[Stored]) -> Written:
        """See Store."""
        with _speaking:
            result = await self._client.put_all_at(
                (key, value, self._epoch.revision(revision)) for key, value, revision in items
            )
        return Written(self._epoch.version(result.revision), None, result.done)

    async def remove(self, key: bytes, revision: int) -> Written:
        """See Store."""
        with _speaking:
            result = await self._client.txn(
                compare=[mod_revision(key) == self._epoch.revision(revision)],
                success=[Delete(key)],
                failure=[Get(key)],
            )
        return self._written(result)

    def _written(self, result: TxnResult) -> Written:
        version = self._epoch.version(result.revision)
        if result.succeeded:
            return Written(version, None, True)
        found = result.responses[0]
        assert isinstance(found, RangeResult)
        return Written(version, self._stored(found.kvs[0]) if found.kvs else None, False)

    @contextlib.asynccontextmanager
    async def watch(
        self, first: bytes, end: bytes, start_revision: int
    ) -> AsyncIterator[AsyncIterator[tuple[list[StoreEvent], int]]]:
        """See Store."""
        start = self._epoch.revision(start_revision)
        async with self._client.watch(
            first, range_end=end, start_revision=start, progress_notify=True
        ) as watch:
            yield _changes(watch, self._epoch)

    async def _lease(self, ttl_s: int) -> int:
        """Return a shared lease that lasts at least ``ttl_s``; 0 for keys that do not expire."""
        if not ttl_s:
            return 0
        now = self._monotonic()
        known = self._leases.get(ttl_s)
        if known is None or now >= known[1]:
            granted = await self._client.lease_grant(ttl_s + LEASE_REUSE_S)
            known = self._leases[ttl_s] = (granted.id, now + LEASE_REUSE_S)
        return known[0]


async def _changes(watch: Watch, epoch: Epoch) -> AsyncIterator[tuple[list[StoreEvent], int]]:
    async for batch in watch:
        changes = [
            StoreEvent(
                event.kv.key,
                event.kv.value if event.kind == "PUT" else None,
                epoch.version(event.kv.mod_revision),
            )
            for event in batch.events
        ]
        yield changes, epoch.version(batch.revision)


class _Speaking:
    """Turns the errors of etcd into answers to requests; a class, as each write passes it."""

    def __enter__(self) -> None:
        return None

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if isinstance(error, EtcdError) and error.code is Code.RESOURCE_EXHAUSTED:
            raise unavailable(error.message) from error
        if isinstance(error, EtcdError | OSError):
            raise unavailable(f"etcd is not responding: {error}") from error


_speaking: Final = _Speaking()
