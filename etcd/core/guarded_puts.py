"""A fast path for optimistic puts, which are nearly all transactions of an API server.

Source: k8s.io/apiserver/pkg/storage/etcd3 (OptimisticPut).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.etcd.core.encoding.protowire import varint
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    from collections.abc import Container

    from podwire.etcd.core.mvcc import Store

_MOD: Final = pb.Compare.MOD
# Upper bound of the bytes that one operation adds to a request, apart from its keys and its value.
OVERHEAD_BYTES: Final = 150


class PlainPut(NamedTuple):
    """A put without options."""

    key: bytes
    value: bytes
    lease: int


def read(
    request: pb.TxnRequest, store: Store, leases: Container[int], max_ops: int, max_bytes: int
) -> list[PlainPut] | None:
    """The puts of such a transaction; None for all others, invalid ones, and if it would fail."""
    compares, ops, others = request.compare, request.success, request.failure
    if not ops or max(len(compares), len(ops)) > max_ops or len(others) > 1:
        return None
    size = 0
    for compare in compares:
        key = compare.key
        if not key or compare.target != _MOD or compare.result or compare.range_end:
            return None
        known = store.get(key)
        if compare.mod_revision != (0 if known is None else known.mod_revision):
            return None
        size += len(key)
    for op in others:
        instead = op.request_range
        if not instead.key or instead.sort_order or instead.sort_target:
            return None
        size += len(instead.key) + len(instead.range_end)
    found: dict[bytes, PlainPut] = {}
    for op in ops:
        put = op.request_put
        key, value, lease = put.key, put.value, put.lease
        if not key or key in found or put.prev_kv or put.ignore_value or put.ignore_lease:
            return None
        if lease and lease not in leases:
            return None
        found[key] = PlainPut(key, value, lease)
        size += len(key) + len(value) + OVERHEAD_BYTES
    return [*found.values()] if size <= max_bytes else None


def payload(header: bytes, revision: int, count: int) -> bytes:
    """The TxnResponse after so many puts, with a serialized ResponseHeader."""
    response = b"\x18" + varint(revision)
    for tag in (b"\x0a", b"\x12", b"\x1a"):
        response = tag + bytes((len(response),)) + response
    return b"\x0a" + bytes((len(header),)) + header + b"\x10\x01" + response * count
