"""Three faults: with both sinks unreachable, a crash loses the record that waits in memory."""

import asyncio

from common import IS_FIXED, application, collector, post, search, settle, submit


def agent(on_disk):
    spool = on_disk if IS_FIXED else []

    async def record(key):
        if await post(f"first/put/{key}"):
            return
        if await post(f"second/put/{key}"):
            return
        spool.append(key)
        flushes.append(asyncio.create_task(flush(key)))

    async def flush(key):
        await asyncio.sleep(0.3)
        on_disk.append(key)

    flushes = []
    return application(record=record)


@search
async def test_acknowledged_records_are_kept(podwire_cluster):
    on_disk, stored = [], set()
    async with (
        podwire_cluster.serve(collector(stored), name="first", port=80),
        podwire_cluster.serve(collector(stored), name="second", port=80),
        podwire_cluster.serve(lambda: agent(on_disk), name="agent", port=80),
    ):
        accepted = await submit(podwire_cluster, "agent/record")
        await settle(lambda: accepted <= {*stored, *on_disk})
    assert accepted <= {*stored, *on_disk}
