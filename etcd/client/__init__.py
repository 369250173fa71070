"""The etcd client that the agents use."""

from __future__ import annotations

from podwire.etcd.client.client import EtcdClient
from podwire.etcd.client.history import History, HistoryReplacedError
from podwire.etcd.client.model import (
    Delete,
    DeleteResult,
    Event,
    Get,
    LeaseInfo,
    LeaseStatus,
    Put,
    PutResult,
    RangeResult,
    ServerStatus,
    Txn,
    TxnResult,
    WatchBatch,
    create_revision,
    lease_of,
    mod_revision,
    prefix_end,
    value,
    version,
)
from podwire.etcd.client.watch import Watch, list_and_watch
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess
from podwire.etcd.core.errors import Code, CompactedError, EtcdError
from podwire.etcd.core.mvcc import KeyValue

__all__ = [
    "NO_ACCESS",
    "Code",
    "CompactedError",
    "Delete",
    "DeleteResult",
    "EtcdAccess",
    "EtcdClient",
    "EtcdError",
    "Event",
    "Get",
    "History",
    "HistoryReplacedError",
    "KeyValue",
    "LeaseInfo",
    "LeaseStatus",
    "Put",
    "PutResult",
    "RangeResult",
    "ServerStatus",
    "Txn",
    "TxnResult",
    "Watch",
    "WatchBatch",
    "create_revision",
    "lease_of",
    "list_and_watch",
    "mod_revision",
    "prefix_end",
    "value",
    "version",
]
