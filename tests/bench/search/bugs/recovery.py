"""Two faults: a second crash while the store replays the log that it has already truncated."""

import asyncio

from common import IS_FIXED, application, search, settle, submit


def store(log, table):
    async def put(key):
        log.append(key)

    async def recover():
        entries = [*log]
        if entries and not IS_FIXED:
            log.clear()
        for key in entries:
            await asyncio.sleep(0.02)
            table.add(key)
        if IS_FIXED:
            del log[: len(entries)]

    return application(recover, put=put)


@search
async def test_acknowledged_keys_are_kept(podwire_cluster):
    log, table = [], set()
    async with podwire_cluster.serve(lambda: store(log, table), name="store", port=80):
        accepted = await submit(podwire_cluster, "store/put")
        await settle(lambda: accepted <= {*log, *table})
    assert accepted <= {*log, *table}
