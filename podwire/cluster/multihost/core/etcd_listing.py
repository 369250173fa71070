"""Copies of etcd's key ranges, which a small read brings up to date.

The read requests only the keys that were written after the copy's revision.  Its response also
counts all keys of the range, which shows whether any were deleted.  So a result is exactly what
etcd would have returned to that read, and depends on no watch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.etcd.core.encoding.protowire import varint
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


def field(number: int, data: bytes) -> bytes:
    """Encode a protobuf field that contains a message."""
    return b"".join((varint(number << 3 | 2), varint(len(data)), data))


def is_listing(request: pb.RangeRequest) -> bool:
    """Whether a request reads the current keys and values of a range, without other options."""
    plain = pb.RangeRequest(key=request.key, range_end=request.range_end)
    return bool(request.range_end) and request == plain


def listings_in(request: pb.TxnRequest) -> list[pb.RangeRequest]:
    """The reads of a transaction that only reads and lists at least one range; otherwise none."""
    if request.compare or request.failure:
        return []
    if not all(operation.HasField("request_range") for operation in request.success):
        return []
    reads = [operation.request_range for operation in request.success]
    return reads if any(map(is_listing, reads)) else []


class Listing(NamedTuple):
    """A range at a revision.  ``entries`` and ``body`` are encoded fields of a RangeResponse."""

    revision: int
    entries: Mapping[bytes, bytes]
    body: bytes

    def request(self, full: pb.RangeRequest) -> pb.RangeRequest:
        """The read whose response ``updated`` needs."""
        since = self.revision + 1 if self.revision else 0
        return pb.RangeRequest(key=full.key, range_end=full.range_end, min_mod_revision=since)

    def updated(self, response: pb.RangeResponse, revision: int) -> Listing | None:
        """The range at ``revision``; None if it must be read in full."""
        entries, body = self.entries, self.body
        if response.kvs:
            written = {kv.key: field(2, kv.SerializeToString()) for kv in response.kvs}
            entries = {**entries, **written}
            body = b"".join([entries[key] for key in sorted(entries)])
        if self.revision and (len(entries) != response.count or revision < self.revision):
            return None
        return Listing(revision, entries, body)

    def response(self, header: pb.ResponseHeader) -> bytes:
        """The encoded RangeResponse."""
        count = pb.RangeResponse(count=len(self.entries)).SerializeToString()
        return b"".join((field(1, header.SerializeToString()), self.body, count))


UNREAD = Listing(0, {}, b"")


def txn_response(header: pb.ResponseHeader, ranges: Sequence[bytes]) -> bytes:
    """The encoded response of a transaction whose reads had these encoded responses."""
    head = pb.TxnResponse(header=header, succeeded=True).SerializeToString()
    return b"".join((head, *(field(3, field(1, each)) for each in ranges)))
