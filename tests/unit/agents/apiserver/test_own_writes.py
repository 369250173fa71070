"""What the API server writes itself is known to its cache, whether the watch is early or late."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

import pytest

from podwire.agents.apiserver.storage.cache import Cache, object_key
from podwire.agents.apiserver.storage.revisions import Revisions
from podwire.emulator.kube.apimachinery.objects import dump_json
from tests.support.apiserver.api_servers import MemoryStore
from tests.support.waiting import until

if TYPE_CHECKING:
    from podwire.agents.apiserver.storage.store import Written

KEY = object_key("pods", "default", "a")


async def test_waiting_for_a_revision_honors_the_timeout() -> None:
    revisions = Revisions(0.01)
    assert await asyncio.gather(revisions.wait(7), revisions.wait(8)) == [False, False]
    revisions = Revisions(60)
    waiting = [asyncio.create_task(revisions.wait(number), name=str(number)) for number in (7, 9)]
    await asyncio.sleep(0)
    revisions.reached(8)
    assert await waiting[0]
    assert not waiting[1].done()
    waiting[1].cancel()
    await asyncio.wait(waiting)
    revisions.reached(9)


@pytest.mark.parametrize("is_early", [True, False])
async def test_what_was_written_here_is_not_decoded(is_early: bool) -> None:
    store = MemoryStore()
    cache = Cache(store, logging.getLogger("cache"))
    following = asyncio.create_task(cache.run(), name="cache")
    await cache.loaded.wait()
    obj = {"kind": "Pod", "metadata": {"name": "a"}, "spec": {}}

    async def write(value: bytes) -> Written:
        written = await store.create(KEY, value)
        if is_early:
            await until(lambda: cache.revision >= written.revision)
        return written

    value = dump_json(obj)
    written = await cache.write(KEY, value, obj, write(value))
    entry = cache.written(KEY, written.revision)
    assert entry is not None
    assert entry.obj["spec"] is obj["spec"]
    assert entry.obj["metadata"] == {"name": "a", "resourceVersion": str(written.revision)}
    assert obj["metadata"] == {"name": "a"}
    await until(lambda: cache.revision >= written.revision)
    assert cache.bucket("pods").entries["default/a"].obj["spec"] is obj["spec"]
    # Another client's value is read, even if it comes in the midst of a write.
    other = dump_json({**obj, "spec": {"nodeName": "b"}})

    async def write_too_late() -> Written:
        theirs = await store.replace(KEY, other, written.revision)
        await until(lambda: cache.revision >= theirs.revision)
        return await store.replace(KEY, value, written.revision)

    assert not (await cache.write(KEY, value, obj, write_too_late())).done
    assert cache.bucket("pods").entries["default/a"].obj["spec"] == {"nodeName": "b"}
    following.cancel()
