"""Two faults: a coordinator crashes while only its memory has a commit that it must repeat."""

import asyncio

from common import IS_FIXED, application, post, search, settle, submit


def participant(prepared, committed):
    async def prepare(key):
        prepared.add(key)

    async def commit(key):
        committed.add(key)

    return application(prepare=prepare, commit=commit)


def coordinator(on_disk):
    unfinished = on_disk if IS_FIXED else set()

    async def transfer(key):
        if not await post(f"bank/prepare/{key}"):
            return False
        await asyncio.sleep(0.03)  # writes the decision
        if not await post(f"bank/commit/{key}"):
            unfinished.add(key)
        return True

    async def repeat():
        while True:
            await asyncio.sleep(0.5)
            for key in sorted(unfinished):
                if await post(f"bank/commit/{key}"):
                    unfinished.discard(key)

    return application(repeat, transfer=transfer)


@search
async def test_acknowledged_transfers_are_committed(podwire_cluster):
    prepared, committed, on_disk = set(), set(), set()
    async with (
        podwire_cluster.serve(lambda: participant(prepared, committed), name="bank", port=80),
        podwire_cluster.serve(lambda: coordinator(on_disk), name="teller", port=80),
    ):
        accepted = await submit(podwire_cluster, "teller/transfer")
        await settle(lambda: accepted <= committed)
    assert accepted <= committed
