"""Two faults: the link fails again while a primary resends its backlog, and it ignores that."""

import asyncio

from common import IS_FIXED, application, collector, post, search, settle, submit


def primary(backlog):
    async def put(key):
        if backlog or not await post(f"replica/put/{key}"):
            backlog.append(key)

    async def resync():
        while True:
            await asyncio.sleep(0.5)
            if backlog and await post(f"replica/put/{backlog[0]}"):
                await resend()

    async def resend():
        while backlog:
            if not await post(f"replica/put/{backlog[0]}") and IS_FIXED:
                return
            backlog.pop(0)

    return application(resync, put=put)


@search
async def test_the_replica_catches_up(podwire_cluster):
    backlog, copied = [], set()
    async with (
        podwire_cluster.serve(collector(copied), name="replica", port=80),
        podwire_cluster.serve(lambda: primary(backlog), name="primary", port=80),
    ):
        accepted = await submit(podwire_cluster, "primary/put")
        await settle(lambda: not backlog)
    assert accepted <= copied
