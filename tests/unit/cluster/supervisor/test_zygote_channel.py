"""Messages between the supervisor, the zygote and the components survive a shared stream."""

from __future__ import annotations

import asyncio
import socket

from hypothesis import given
from hypothesis import strategies as st

from podwire.cluster.supervisor.channel import (
    FRAGMENT_BYTES,
    Reassembler,
    RequestWriter,
    fragments,
)


@given(st.lists(st.integers(0, 2000), max_size=4), st.integers(1, 900), st.randoms())
def test_interleaved_and_split_messages_arrive_intact(sizes, read_bytes, random) -> None:
    sent = [{"pid": pid, "error": str(pid) * size} for pid, size in enumerate(sizes)]
    queues = [list(fragments(message, message["pid"])) for message in sent]
    assert all(len(fragment) <= FRAGMENT_BYTES for queue in queues for fragment in queue)
    stream = b""
    while queues := [queue for queue in queues if queue]:
        stream += random.choice(queues).pop(0)
    reassembler, received = Reassembler(), []
    for start in range(0, len(stream), read_bytes):
        received += reassembler.feed(stream[start : start + read_bytes])
    assert sorted(received, key=lambda message: message["pid"]) == sent


def test_the_incomplete_message_of_a_killed_sender_is_discarded() -> None:
    stream = next(fragments({"error": "x" * 4000}, 7)) + b"".join(fragments({"ready": "etcd"}, 7))
    assert Reassembler().feed(stream) == [{"ready": "etcd"}]


async def test_requests_wait_while_the_buffer_is_full() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        ours.setblocking(False)
        theirs.setblocking(False)
        writer, reassembler, received = RequestWriter(ours), Reassembler(), []
        sent = [{"spawn": name * 50_000} for name in "abc"]
        for request in sent:
            writer.send(request)
        async with asyncio.timeout(60):
            while len(received) < len(sent):
                data = await asyncio.get_running_loop().sock_recv(theirs, 1 << 16)
                received += reassembler.feed(data)
        writer.close()
    assert received == sent
