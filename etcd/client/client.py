"""EtcdClient: KV, transactions, leases and watches against any etcd v3.

Keys and values are bytes; conditions of a transaction are written ``version(key) == 0``.  Watches
resume by themselves and raise ``CompactedError`` if the history they need is gone.  A write that
was cut off midway raises UNAVAILABLE and is not repeated, for it may have been applied.  The client
dials with the running loop's ``create_connection``, so it also runs in virtual time.  It detects
that etcd's data was replaced; see ``history.py``.
"""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from podwire.emulator.base.backoff import Backoff
from podwire.emulator.base.single_error import single_error
from podwire.etcd.client import guarded
from podwire.etcd.client import model as m
from podwire.etcd.client.channel import BACKOFF, Channel
from podwire.etcd.client.fence import FencedAccess
from podwire.etcd.client.watch import Watch
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess
from podwire.etcd.core.errors import LEASE_NOT_FOUND, Code, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    import random
    import ssl as ssl_module
    from collections.abc import AsyncIterator, Iterable, Sequence

    from podwire.emulator.base.notices import ServerNotices
    from podwire.etcd.client.channel import Network
    from podwire.etcd.client.history import History

_KV = "/etcdserverpb.KV/"
_LEASE = "/etcdserverpb.Lease/"
# Time for a call with its retries; a restart of etcd takes much less.
DEFAULT_TIMEOUT_S = 10.0
# Shortest time given to a renewal, however short the lease.
MIN_RENEWAL_TIMEOUT_S = 1.0
# Errors of a keepalive call that don't mean that the lease is gone.
_TRANSIENT = frozenset(
    {Code.UNAVAILABLE, Code.CANCELLED, Code.DEADLINE_EXCEEDED, Code.INTERNAL, Code.UNKNOWN}
)


class EtcdClient:
    """A client as an async context manager.

    Endpoints are ``host:port`` or URLs; the first that answers serves all calls until it fails.
    ``access`` names a user and TLS files (``ssl`` takes a context instead); tokens are renewed.
    ``rng`` spreads reconnects; without it the pauses are exact.  ``notices`` learns when no
    endpoint answers and when one does again.  ``network`` connects in place of the running loop.
    ``history`` is what an earlier client has seen of the same etcd.
    All calls raise EtcdError.  See ``FencedAccess`` for writes that depend on a lock.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        access: EtcdAccess = NO_ACCESS,
        ssl: ssl_module.SSLContext | None = None,
        rng: random.Random | None = None,
        timeout_s: float = DEFAULT_TIMEOUT_S,
        notices: ServerNotices | None = None,
        network: Network | None = None,
        history: History | None = None,
    ) -> None:
        self._timeout_s = timeout_s
        self._fence = access.fence if isinstance(access, FencedAccess) else None
        self._channel = Channel(
            endpoints,
            access=access,
            ssl=ssl,
            rng=rng,
            timeout_s=timeout_s,
            notices=notices,
            network=network,
            history=history,
        )
        self.history = self._channel.history

    async def __aenter__(self) -> EtcdClient:
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connection; calls in progress fail."""
        await self._channel.close()

    # KV ------------------------------------------------------------------------------------

    async def get(
        self,
        key: bytes,
        *,
        prefix: bool = False,
        range_end: bytes | None = None,
        limit: int = 0,
        revision: int = 0,
        keys_only: bool = False,
        count_only: bool = False,
        serializable: bool = False,
        sort_order: m.SortOrder = "none",
        sort_target: m.SortTarget = "key",
        min_mod_revision: int = 0,
        max_mod_revision: int = 0,
    ) -> m.RangeResult:
        """Read a key, the keys with a prefix, or ``[key, range_end)``."""
        start, end = m.bounds(key, prefix, range_end)
        request = pb.RangeRequest(
            key=start,
            range_end=end,
            limit=limit,
            revision=revision,
            keys_only=keys_only,
            count_only=count_only,
            serializable=serializable,
            sort_order=pb.RangeRequest.SortOrder.Value(sort_order.upper()),
            sort_target=pb.RangeRequest.SortTarget.Value(sort_target.upper()),
            min_mod_revision=min_mod_revision,
            max_mod_revision=max_mod_revision,
        )
        response = await self._channel.call(_KV + "Range", request, pb.RangeResponse, read=True)
        result = m.range_result(response)
        if not keys_only:
            self.history.note_keys(result.kvs)
        return result

    async def put(
        self, key: bytes, value: bytes, *, lease: int = 0, prev_kv: bool = False
    ) -> m.PutResult:
        """Write a key."""
        request = pb.PutRequest(key=key, value=value, lease=lease, prev_kv=prev_kv)
        if self._fence is not None:
            done = await self._write(pb.TxnRequest(success=[pb.RequestOp(request_put=request)]))
            return m.put_result(done.responses[0].response_put)._replace(
                revision=done.header.revision
            )
        response = await self._channel.call(_KV + "Put", request, pb.PutResponse, read=False)
        return m.put_result(response)

    async def delete(
        self,
        key: bytes,
        *,
        prefix: bool = False,
        range_end: bytes | None = None,
        prev_kv: bool = False,
    ) -> m.DeleteResult:
        """Delete a key, the keys with a prefix, or ``[key, range_end)``."""
        start, end = m.bounds(key, prefix, range_end)
        request = pb.DeleteRangeRequest(key=start, range_end=end, prev_kv=prev_kv)
        if self._fence is not None:
            only = pb.RequestOp(request_delete_range=request)
            done = await self._write(pb.TxnRequest(success=[only]))
            result = m.delete_result(done.responses[0].response_delete_range)
            return result._replace(revision=done.header.revision)
        response = await self._channel.call(
            _KV + "DeleteRange", request, pb.DeleteRangeResponse, read=False
        )
        return m.delete_result(response)

    async def txn(
        self,
        *,
        compare: Sequence[m.Compare] = (),
        success: Sequence[m.Op] = (),
        failure: Sequence[m.Op] = (),
    ) -> m.TxnResult:
        """If all comparisons hold run ``success``, else ``failure``, atomically."""
        request = m.txn_message(m.Txn(compare, success, failure))
        if all(isinstance(op, m.Get) for op in (*success, *failure)):
            response = await self._channel.call(_KV + "Txn", request, pb.TxnResponse, read=True)
        else:
            response = await self._write(request)
        result = m.txn_result(response)
        for op, found in zip(
            success if result.succeeded else failure, result.responses, strict=False
        ):
            if isinstance(op, m.Get) and isinstance(found, m.RangeResult) and not op.keys_only:
                self.history.note_keys(found.kvs)
        return result

    async def _write(self, request: pb.TxnRequest) -> pb.TxnResponse:
        """Send a transaction; with a fence, nest it in one that requires the lock."""
        fence = self._fence
        if fence is None:
            return await self._channel.call(_KV + "Txn", request, pb.TxnResponse, read=False)
        nested = pb.TxnRequest(success=[pb.RequestOp(request_txn=request)]).SerializeToString()
        while True:
            fenced = guarded.unchanged(fence.key, fence.revision) + nested
            outer = await self._channel.call(_KV + "Txn", fenced, pb.TxnResponse, read=False)
            if outer.succeeded:
                response = outer.responses[0].response_txn
                response.header.CopyFrom(outer.header)
                return response
            await fence.verify()

    async def _put_guarded(self, request: bytes, revision: int) -> guarded.Guarded:
        """Send a conditional put; repeat it if only the fence's outdated revision made it fail.

        ``revision`` is what the request expects of the key that it reads on failure, else 0.
        """
        fence = self._fence
        while True:
            held = 0 if fence is None else fence.revision
            # Not nested, so that the server's fast path applies.
            message = request if fence is None else guarded.unchanged(fence.key, held) + request
            result = guarded.outcome(
                await self._channel.call(_KV + "Txn", message, pb.TxnResponse, read=False)
            )
            found = 0 if result.current is None else result.current.mod_revision
            if fence is None or result.done or found != revision:
                return result
            await fence.verify()
            if fence.revision == held:
                return result

    async def put_at(
        self, key: bytes, value: bytes, revision: int, *, lease: int = 0
    ) -> guarded.Guarded:
        """Write a key if its last change is still ``revision``; 0: if it does not exist."""
        return await self._put_guarded(guarded.put_at(key, value, revision, lease), revision)

    async def put_new(
        self, items: Iterable[tuple[bytes, bytes]], *, lease: int = 0
    ) -> guarded.Guarded:
        """Write keys if none of them exists."""
        return await self._put_guarded(guarded.put_new(items, lease), 0)

    async def put_all_at(self, items: Iterable[tuple[bytes, bytes, int]]) -> guarded.Guarded:
        """Write (key, value, revision) items if no key has changed since its revision."""
        return await self._put_guarded(guarded.put_all_at(items), 0)

    async def compact(self, revision: int) -> None:
        """Forget the history before a revision."""
        request = pb.CompactionRequest(revision=revision)
        await self._channel.call(_KV + "Compact", request, pb.CompactionResponse, read=False)

    # Leases --------------------------------------------------------------------------------

    async def lease_grant(self, ttl_s: int, lease_id: int = 0) -> m.LeaseInfo:
        """Grant a lease; the server may lengthen a short TTL, and chooses the id if it is 0."""
        request = pb.LeaseGrantRequest(TTL=ttl_s, ID=lease_id)
        response = await self._channel.call(
            _LEASE + "LeaseGrant", request, pb.LeaseGrantResponse, read=False
        )
        return m.LeaseInfo(response.ID, response.TTL)

    async def lease_revoke(self, lease_id: int) -> None:
        """End a lease and delete its keys; EtcdError NOT_FOUND if there is none."""
        request = pb.LeaseRevokeRequest(ID=lease_id)
        await self._channel.call(
            _LEASE + "LeaseRevoke", request, pb.LeaseRevokeResponse, read=False
        )

    async def lease_time_to_live(self, lease_id: int, keys: bool = False) -> m.LeaseStatus:
        """Return a lease's remaining time (-1: no such lease) and, with ``keys``, its keys."""
        request = pb.LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
        response = await self._channel.call(
            _LEASE + "LeaseTimeToLive", request, pb.LeaseTimeToLiveResponse, read=True
        )
        return m.LeaseStatus(response.ID, response.TTL, response.grantedTTL, tuple(response.keys))

    async def leases(self) -> tuple[int, ...]:
        """List the ids of all leases."""
        response = await self._channel.call(
            _LEASE + "LeaseLeases", pb.LeaseLeasesRequest(), pb.LeaseLeasesResponse, read=True
        )
        return tuple(lease.ID for lease in response.leases)

    async def lease_keep_alive_once(self, lease_id: int) -> m.LeaseInfo:
        """Renew a lease; EtcdError NOT_FOUND if it is gone."""
        return await self._renew(lease_id, self._timeout_s)

    async def _renew(
        self, lease_id: int, timeout_s: float, *, new_token: bool = False
    ) -> m.LeaseInfo:
        stream = None
        try:
            async with asyncio.timeout(timeout_s):
                stream = await self._channel.open(_LEASE + "LeaseKeepAlive")
                request = pb.LeaseKeepAliveRequest(ID=lease_id)
                stream.send(request.SerializeToString(), last=True)
                data = await stream.receive()
        except TimeoutError:
            if stream is not None:
                # A member without a leader holds renewals until it has one; the lease may expire
                # before.
                self._channel.switch_endpoint(stream.connection)
            raise EtcdError(
                Code.DEADLINE_EXCEEDED, f"etcd: lease not renewed within {timeout_s:g} s"
            ) from None
        except EtcdError as error:
            if stream is not None:
                self._channel.leave_if_leaderless(stream.connection, error)
                if not new_token and self._channel.discard_stale_token(stream.token, error.message):
                    return await self._renew(lease_id, timeout_s, new_token=True)
            raise
        finally:
            if stream is not None:
                stream.cancel()
        if data is None:
            raise EtcdError(Code.UNAVAILABLE, "etcd closed a keepalive stream without a response")
        response = pb.LeaseKeepAliveResponse.FromString(data)
        if response.TTL <= 0:
            raise EtcdError(*LEASE_NOT_FOUND)
        return m.LeaseInfo(response.ID, response.TTL)

    @asynccontextmanager
    async def keep_alive(self, lease_id: int) -> AsyncIterator[None]:
        """Keep a lease alive while the body runs, over reconnects too.

        If the lease turns out to be gone, the body is cancelled and EtcdError NOT_FOUND raised.
        """
        with single_error():
            async with asyncio.TaskGroup() as group:
                task = group.create_task(self._keep(lease_id), name="etcd.client.keep_alive")
                try:
                    yield
                finally:
                    task.cancel()

    async def _keep(self, lease_id: int) -> None:
        backoff = Backoff(BACKOFF, self._channel.rng)
        timeout_s = self._timeout_s
        while True:
            try:
                info = await self._renew(lease_id, timeout_s)
            except EtcdError as error:
                if error.code not in _TRANSIENT:
                    raise
                await asyncio.sleep(backoff.next_delay_s())
                continue
            backoff.reset()
            # Like the Go client, renew three times per TTL; after one that hangs there is time for
            # another.
            pause_s = info.ttl_s / 3
            timeout_s = min(self._timeout_s, max(pause_s, MIN_RENEWAL_TIMEOUT_S))
            await asyncio.sleep(pause_s)

    # Watch ---------------------------------------------------------------------------------

    def watch(
        self,
        key: bytes,
        *,
        prefix: bool = False,
        range_end: bytes | None = None,
        start_revision: int = 0,
        prev_kv: bool = False,
        progress_notify: bool = False,
        filters: Sequence[str] = (),
    ) -> Watch:
        """Watch a key, the keys with a prefix, or a range, from a revision on (0: from now).

        ``filters``: ``"NOPUT"`` and ``"NODELETE"`` leave events out.
        """
        start, end = m.bounds(key, prefix, range_end)
        request = pb.WatchCreateRequest(
            key=start,
            range_end=end,
            start_revision=start_revision,
            prev_kv=prev_kv,
            progress_notify=progress_notify,
            filters=[pb.WatchCreateRequest.FilterType.Value(name) for name in filters],
        )
        return Watch(self._channel, request)

    # Maintenance -----------------------------------------------------------------------------

    async def status(self) -> m.ServerStatus:
        """Return the connected member's status."""
        response = await self._channel.call(
            "/etcdserverpb.Maintenance/Status", pb.StatusRequest(), pb.StatusResponse, read=True
        )
        return m.ServerStatus(
            response.version,
            response.dbSize,
            response.leader,
            response.header.member_id,
            response.header.revision,
        )

    async def members(self) -> tuple[m.Member, ...]:
        """The members of the cluster."""
        found = await self._channel.call(
            "/etcdserverpb.Cluster/MemberList",
            pb.MemberListRequest(),
            pb.MemberListResponse,
            read=True,
        )
        return tuple(
            m.Member(each.ID, each.name, tuple(each.peerURLs), tuple(each.clientURLs))
            for each in found.members
        )

    async def hash_kv(self, revision: int = 0) -> tuple[int, int]:
        """Return (checksum, compacted revision) of the store at a revision (0: now)."""
        response = await self._channel.call(
            "/etcdserverpb.Maintenance/HashKV",
            pb.HashKVRequest(revision=revision),
            pb.HashKVResponse,
            read=True,
        )
        return response.hash, response.compact_revision
