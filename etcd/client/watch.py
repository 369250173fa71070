"""Watches of etcd, at two levels of recovery.

A ``Watch`` survives lost connections: it resumes at the next revision, and its user notices
nothing.  It cannot resume if etcd has compacted that revision, has another history, or rejects the
watch.  Then ``list_and_watch`` recovers, by reading all keys again and starting a new watch.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NoReturn

from podwire.emulator.base.backoff import Backoff
from podwire.etcd.client.channel import BACKOFF
from podwire.etcd.client.model import WatchBatch, event_from
from podwire.etcd.core.errors import (
    AUTH_OLD_REVISION,
    INVALID_AUTH_TOKEN,
    PERMISSION_DENIED,
    USER_EMPTY,
    WATCH_CANCELED,
    Code,
    CompactedError,
    EtcdError,
)
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.base.backoff import BackoffPolicy
    from podwire.etcd.client.channel import Channel
    from podwire.etcd.client.transport import ClientStream
    from podwire.etcd.core.http2.hpack import Header

# Errors of a stream after which a new one, perhaps to another member, may work.
_RESUMABLE = frozenset({Code.UNAVAILABLE, Code.CANCELLED, Code.UNKNOWN, Code.INTERNAL})

_REFUSALS = {
    text: code
    for code, text in (PERMISSION_DENIED, INVALID_AUTH_TOKEN, AUTH_OLD_REVISION, USER_EMPTY)
}


class Watch:
    """``async with client.watch(...) as batches: async for batch in batches: ...``.

    Entering waits until the server has created the watch.  After a lost connection it resumes where
    it was: no event is missed or repeated.  Raises CompactedError when the events it needs are
    gone, HistoryReplacedError when etcd has other data, and EtcdError when the server
    rejects the watch.
    """

    def __init__(self, channel: Channel, request: pb.WatchCreateRequest) -> None:
        self._channel = channel
        self._request = request
        self._stream: ClientStream | None = None
        self._backoff = Backoff(BACKOFF, channel.rng)
        # Start revision of a new stream; 0 until the server has sent its revision.
        self._next_revision = request.start_revision
        # The history that this revision belongs to.
        self._generation = channel.history.generation
        # The token headers of the newest stream.
        self._token: tuple[Header, ...] = ()
        # Whether a new token was fetched after a refusal, and no watch has been created since.
        self._token_renewed = False
        # The store's revision when the watch was first created.
        self.revision = 0

    async def __aenter__(self) -> Watch:
        await self._resume()
        return self

    async def __aexit__(self, *exc: object) -> None:
        self._drop()

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> WatchBatch:
        while True:
            if self._stream is None:
                await self._resume()
            assert self._stream is not None, "set by _resume"
            try:
                data = await self._stream.receive()
            except EtcdError as error:
                self._lost(error)
                continue
            if data is None:
                self._drop()
                continue
            batch = self._on_response(pb.WatchResponse.FromString(data))
            if batch is not None:
                return batch

    def _drop(self) -> None:
        if self._stream is not None:
            self._stream.cancel()
            self._stream = None

    def _lost(self, error: EtcdError) -> None:
        if self._stream is not None:
            self._channel.leave_if_leaderless(self._stream.connection, error)
        self._drop()
        if error.code not in _RESUMABLE and not self._discard_stale_token(error.message):
            raise error

    def _discard_stale_token(self, text: str) -> bool:
        """Discard the token if a new one may fix the error ``text``; return whether it did."""
        # Servers before 3.5.6 report an outdated token as "permission denied".
        if self._token_renewed or not self._channel.discard_stale_token(
            self._token, INVALID_AUTH_TOKEN[1] if text.endswith(PERMISSION_DENIED[1]) else text
        ):
            return False
        self._token_renewed = True
        return True

    async def _resume(self) -> None:
        """Open a stream and wait until the server has created the watch."""
        while True:
            try:
                self._stream = await self._channel.open("/etcdserverpb.Watch/Watch", leader=True)
                self._token = self._stream.token
                if self._next_revision:
                    self._channel.history.require(self._generation)
                request = pb.WatchCreateRequest()
                request.CopyFrom(self._request)
                request.start_revision = self._next_revision
                self._stream.send(pb.WatchRequest(create_request=request).SerializeToString())
                data = await self._stream.receive()
                if data is not None:
                    self._on_created(pb.WatchResponse.FromString(data))
                    self._backoff.reset()
                    self._token_renewed = False
                    return
                self._drop()
            except EtcdError as error:
                self._lost(error)
            except BaseException:
                self._drop()
                raise
            await asyncio.sleep(self._backoff.next_delay_s())

    def _on_created(self, response: pb.WatchResponse) -> None:
        if response.canceled:
            self._canceled(response)
        self._generation = self._channel.history.generation
        self._channel.history.note_header(response.header)
        if not self.revision:
            self.revision = response.header.revision
        if not self._next_revision:
            self._next_revision = response.header.revision + 1

    def _canceled(self, response: pb.WatchResponse) -> None:
        self._drop()
        if response.compact_revision:
            raise CompactedError(response.compact_revision)
        # Errors of authentication come as grpc-go prints them: "rpc error: code = … desc = …".
        reason = response.cancel_reason.rpartition(" desc = ")[2] or WATCH_CANCELED[1]
        raise EtcdError(_REFUSALS.get(reason, Code.FAILED_PRECONDITION), reason)

    def _on_response(self, response: pb.WatchResponse) -> WatchBatch | None:
        if response.canceled:
            self._canceled(response)
        if response.created:
            return None
        events = tuple([event_from(event) for event in response.events])
        self._channel.history.note_header(response.header)
        if events:
            self._channel.history.note_events(events)
            revision = events[-1].kv.mod_revision
        else:
            # Progress: everything up to the header's revision has been delivered.
            revision = response.header.revision
        if revision < self._next_revision - 1:
            return None
        self._next_revision = revision + 1
        return WatchBatch(events, revision)


async def list_and_watch(
    list_keys: Callable[[], Awaitable[int]],
    watch_keys: Callable[[int], Awaitable[None]],
    *,
    retry: BackoffPolicy,
    on_error: Callable[[Exception], None],
    on_compacted: Callable[[CompactedError], None] | None = None,
    retried: tuple[type[Exception], ...] = (EtcdError, OSError),
    listed_revision: int | None = None,
) -> NoReturn:
    """Keep the caller's copy of some keys current, until cancelled.

    Args:
        list_keys: Replaces the copy with the current keys, and returns their revision.
        watch_keys: Applies all changes from the given revision on.  When it returns or fails, the
            keys are listed again.
        retry: The delays after consecutive errors.  A successful list resets them.
        on_error: Reports an error, before the delay.
        on_compacted: Reports a compaction, after which the keys are listed without a delay.  If it
            is None, a compaction is handled like any other error.
        retried: The errors that are reported and retried; all others are raised.
        listed_revision: The revision of a copy that the caller has already, which saves the first
            list.
    """
    backoff = Backoff(retry)
    revision = listed_revision
    while True:
        try:
            if revision is None:
                revision = await list_keys()
                backoff.reset()
            await watch_keys(revision + 1)
        except retried as error:
            if on_compacted is not None and isinstance(error, CompactedError):
                on_compacted(error)
            else:
                on_error(error)
                await asyncio.sleep(backoff.next_delay_s())
        revision = None
