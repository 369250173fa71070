"""Serves reads of whole ranges from memory, after checking with etcd that nothing is missing.

Equal requests share one check, which begins after all of them have arrived: reads stay
linearizable.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.core.etcd_listing import (
    UNREAD,
    Listing,
    is_listing,
    listings_in,
    txn_response,
)
from podwire.etcd.core import grpc
from podwire.etcd.core.errors import EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.etcd.client.channel import Channel

RANGE: Final = "/etcdserverpb.KV/Range"
TXN: Final = "/etcdserverpb.KV/Txn"
# Limits of the cache; the least recently read ranges are dropped.  10,000 leases take 2 MiB.
MAX_LISTINGS: Final = 256
MAX_CACHED_BYTES: Final = 64 * 1024 * 1024


class Reads:
    """The cached ranges of one connection to etcd."""

    def __init__(self, channel: Channel, tasks: asyncio.TaskGroup) -> None:
        self._channel = channel
        self._tasks = tasks
        self._listings: dict[tuple[bytes, bytes], Listing] = {}
        # For each request that is being read: the callers who wait for the next read.
        self._waiting: dict[tuple[str, bytes], list[asyncio.Future[bytes | EtcdError]]] = {}

    async def read(self, path: str, message: bytes) -> bytes | None:
        """The framed response to a call of RANGE or TXN; None if it lists no range."""
        if path == RANGE:
            reads = [*filter(is_listing, [pb.RangeRequest.FromString(message)])]
        else:
            reads = listings_in(pb.TxnRequest.FromString(message))
        if not reads:
            return None
        key = path, message
        if key not in self._waiting:
            self._tasks.create_task(self._serve(key, reads), name="hub.etcd.read")
        waiter: asyncio.Future[bytes | EtcdError] = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(key, []).append(waiter)
        result = await waiter
        if isinstance(result, EtcdError):
            raise EtcdError(result.code, result.message)
        return result

    async def _serve(self, key: tuple[str, bytes], reads: Sequence[pb.RangeRequest]) -> None:
        while waiters := self._waiting[key]:
            self._waiting[key] = []
            result: bytes | EtcdError
            try:
                result = grpc.frame(await self._fetch(key[0], reads))
            except EtcdError as error:
                result = error
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(result)
        del self._waiting[key]

    async def _fetch(self, path: str, reads: Sequence[pb.RangeRequest]) -> bytes:
        known = {
            index: self._listings.get((read.key, read.range_end), UNREAD)
            for index, read in enumerate(reads)
            if is_listing(read)
        }
        while True:
            header, responses = await self._ask(
                path,
                [known[i].request(read) if i in known else read for i, read in enumerate(reads)],
            )
            now = {i: old.updated(responses[i], header.revision) for i, old in known.items()}
            known = {index: listing or UNREAD for index, listing in now.items()}
            if all(now.values()):
                break
            # Read all in full, so that further deletions cannot cause another round.
            known = dict.fromkeys(known, UNREAD)
        for index, listing in known.items():
            self._remember(reads[index], listing)
        encoded = [
            known[index].response(each.header) if index in known else each.SerializeToString()
            for index, each in enumerate(responses)
        ]
        return encoded[0] if path == RANGE else txn_response(header, encoded)

    async def _ask(
        self, path: str, reads: Sequence[pb.RangeRequest]
    ) -> tuple[pb.ResponseHeader, list[pb.RangeResponse]]:
        if path == RANGE:
            only = await self._channel.call(RANGE, reads[0], pb.RangeResponse, read=True)
            return only.header, [only]
        request = pb.TxnRequest(success=[pb.RequestOp(request_range=read) for read in reads])
        found = await self._channel.call(TXN, request, pb.TxnResponse, read=True)
        return found.header, [each.response_range for each in found.responses]

    def _remember(self, read: pb.RangeRequest, listing: Listing) -> None:
        listings = self._listings
        listings.pop((read.key, read.range_end), None)
        listings[read.key, read.range_end] = listing
        size = sum(len(each.body) for each in listings.values())
        while len(listings) > MAX_LISTINGS or size > MAX_CACHED_BYTES:
            size -= len(listings.pop(next(iter(listings))).body)
