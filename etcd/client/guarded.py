"""Writes of keys that no other client has changed, encoded by hand.

They are nearly all that an API server asks of etcd, and building their messages took longer than
sending them.  Each is a usual transaction, for any etcd.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.etcd.client.model import kv_from
from podwire.etcd.core.encoding.protowire import varint

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.etcd.core.mvcc import KeyValue
    from podwire.etcd.core.pb import rpc_pb2 as pb

# Tags of rpc.proto: the number of the field, and whether a length or a number follows.
_TXN_COMPARE: Final = b"\x0a"
_TXN_SUCCESS: Final = b"\x12"
_TXN_FAILURE: Final = b"\x1a"
# A Compare whose target is MOD, up to the key, and the tag of the revision.
_COMPARE_MOD: Final = b"\x10\x02\x1a"
_COMPARE_REVISION: Final = b"\x30"
_OP_RANGE: Final = b"\x0a"
_OP_PUT: Final = b"\x12"
_KEY: Final = b"\x0a"
_PUT_VALUE: Final = b"\x12"
_PUT_LEASE: Final = b"\x18"


class Guarded(NamedTuple):
    """If it is not ``done``, ``current`` is what was there instead, None for nothing."""

    done: bool
    revision: int
    current: KeyValue | None


def put_at(key: bytes, value: bytes, revision: int, lease: int = 0) -> bytes:
    """A TxnRequest: put a key that is still at a revision (0: that does not exist), or get it."""
    named = _sized(key)
    return b"".join(
        (
            _TXN_COMPARE,
            _sized(_COMPARE_MOD + named + _COMPARE_REVISION + varint(revision)),
            _TXN_SUCCESS,
            _sized(_put(named, value, lease)),
            _TXN_FAILURE,
            _sized(_OP_RANGE + _sized(_KEY + named)),
        )
    )


def put_new(items: Iterable[tuple[bytes, bytes]], lease: int = 0) -> bytes:
    """A TxnRequest: put keys of which none exists, all or none."""
    return put_all_at(((key, value, 0) for key, value in items), lease)


def put_all_at(items: Iterable[tuple[bytes, bytes, int]], lease: int = 0) -> bytes:
    """A TxnRequest: put (key, value, revision) items if all keys are still at their revisions."""
    compares: list[bytes] = []
    puts: list[bytes] = []
    for key, value, revision in items:
        named = _sized(key)
        compares += (
            _TXN_COMPARE,
            _sized(_COMPARE_MOD + named + _COMPARE_REVISION + varint(revision)),
        )
        puts += (_TXN_SUCCESS, _sized(_put(named, value, lease)))
    return b"".join((*compares, *puts))


def unchanged(key: bytes, revision: int) -> bytes:
    """A further condition, to be put in front of a TxnRequest."""
    return _TXN_COMPARE + _sized(_COMPARE_MOD + _sized(key) + _COMPARE_REVISION + varint(revision))


def outcome(response: pb.TxnResponse) -> Guarded:
    """What came of one of these transactions."""
    revision = response.header.revision
    if response.succeeded:
        return Guarded(True, revision, None)
    found = response.responses[0].response_range.kvs if response.responses else ()
    return Guarded(False, revision, kv_from(found[0]) if found else None)


def _sized(data: bytes) -> bytes:
    return varint(len(data)) + data


def _put(named: bytes, value: bytes, lease: int) -> bytes:
    """A RequestOp with a PutRequest."""
    put = _KEY + named + _PUT_VALUE + varint(len(value)) + value
    if lease:
        put += _PUT_LEASE + varint(lease)
    return _OP_PUT + varint(len(put)) + put
