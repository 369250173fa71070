"""Reads that the hub shares between its clients stay linearizable."""

from __future__ import annotations

import asyncio
from typing import Any

from podwire.cluster.multihost.hub.etcd.reads import RANGE, Reads
from podwire.etcd.core import grpc
from podwire.etcd.core.pb import rpc_pb2 as pb

LISTING = pb.RangeRequest(key=b"/a/", range_end=b"/a0").SerializeToString()


class SlowEtcd:
    """Executes each read on arrival, and holds the response until ``responding`` is set."""

    def __init__(self) -> None:
        self.revision = 1
        self.reads = 0
        self.has_read, self.responding = asyncio.Event(), asyncio.Event()

    async def call(self, *_: Any, read: bool) -> pb.RangeResponse:
        response = empty_range(self.revision)
        self.reads += 1
        self.has_read.set()
        await self.responding.wait()
        return response


def empty_range(revision: int) -> pb.RangeResponse:
    return pb.RangeResponse(header=pb.ResponseHeader(revision=revision))


async def test_readers_that_arrive_during_a_read_share_the_next_one() -> None:
    etcd: Any = SlowEtcd()
    async with asyncio.TaskGroup() as tasks:
        reads = Reads(etcd, tasks)
        early = tasks.create_task(reads.read(RANGE, LISTING))
        await etcd.has_read.wait()
        etcd.revision = 2  # a write completes before the later readers start
        later = [tasks.create_task(reads.read(RANGE, LISTING)) for _ in range(3)]
        # Tasks start in order, so the later readers arrive before the first response.
        etcd.responding.set()

    old, new = (grpc.frame(empty_range(revision).SerializeToString()) for revision in (1, 2))
    assert early.result() == old
    assert [task.result() for task in later] == [new] * 3
    assert etcd.reads == 2
