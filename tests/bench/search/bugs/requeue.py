"""Two faults: a crash during the 100 ms before a failed message returns to its queue."""

import asyncio

from common import IS_FIXED, application, collector, post, search, settle, submit


def relay(queue):
    async def send(key):
        queue.append(key)

    async def deliver():
        while True:
            if not queue:
                await asyncio.sleep(0.2)
            elif await post(f"sink/put/{queue[0]}"):
                queue.pop(0)
            elif IS_FIXED:
                await asyncio.sleep(0.1)
            else:
                key = queue.pop(0)
                await asyncio.sleep(0.1)
                queue.append(key)
                await asyncio.sleep(1)

    return application(deliver, send=send)


@search
async def test_accepted_messages_arrive(podwire_cluster):
    queue, arrived = [], set()
    async with (
        podwire_cluster.serve(collector(arrived), name="sink", port=80),
        podwire_cluster.serve(lambda: relay(queue), name="relay", port=80),
    ):
        accepted = await submit(podwire_cluster, "relay/send")
        await settle(lambda: not queue and accepted <= arrived)
    assert accepted <= arrived
