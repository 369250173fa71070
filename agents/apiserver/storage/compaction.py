"""Compacts etcd's history, which would otherwise grow until etcd is full.

As upstream does, it compacts every five minutes up to the revision of five minutes earlier, so that
watches can resume.  API servers that share an etcd coordinate through ``compact_rev_key``.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.etcd.client import EtcdError, Get, Put, RangeResult, version

if TYPE_CHECKING:
    import logging

    from podwire.etcd.client import EtcdClient

INTERVAL_S: Final = 300.0
KEY: Final = b"compact_rev_key"


class _Turn(NamedTuple):
    """The key's version and etcd's revision when this server last looked."""

    version: int = 0
    revision: int = 0


async def keep_compacting(client: EtcdClient, log: logging.Logger) -> None:
    """Compact until cancelled."""
    last = _Turn()
    while True:
        await asyncio.sleep(INTERVAL_S)
        try:
            last = await _compact(client, last)
        except EtcdError as error:
            log.warning("skipping compaction of etcd's history: %s", error)


async def _compact(client: EtcdClient, last: _Turn) -> _Turn:
    """Forget what was before ``last``, unless another server has done so meanwhile."""
    done = await client.txn(
        compare=[version(KEY) == last.version],
        success=[Put(KEY, str(last.revision).encode())],
        failure=[Get(KEY)],
    )
    response = done.responses[0]
    if isinstance(response, RangeResult):
        return _Turn(response.kvs[0].version if response.kvs else 0, done.revision)
    if last.revision:
        await client.compact(last.revision)
    return _Turn(last.version + 1, done.revision)
