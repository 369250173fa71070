"""The send buffer of TCP behaves as a bytearray does, without its copies."""

from __future__ import annotations

import random

import pytest

from podwire.emulator.net.stack.byte_queue import MAX_JOINED, ByteQueue


@pytest.mark.parametrize("largest", [3, MAX_JOINED, 4 * MAX_JOINED])
def test_it_agrees_with_a_bytearray(largest: int) -> None:
    rng = random.Random(largest)
    queue, model = ByteQueue(), bytearray()
    for _ in range(1000):
        count = rng.randint(0, largest)
        if rng.random() < 0.55:
            data = rng.randbytes(count)
            queue.append(data)
            model += data
        else:
            queue.drop(count)
            del model[:count]
        assert queue.size == len(model)
        start, stop = sorted(rng.randint(0, len(model)) for _ in range(2))
        assert queue.get(start, stop) == model[start:stop]


def test_large_writes_are_kept_without_a_copy() -> None:
    queue, data = ByteQueue(), bytes(range(256)) * 256
    for _ in range(3):
        queue.append(data)
    queue.drop(len(data))
    queue.append(b"more")
    assert [part is data for part in queue._parts] == [True, True, False]


def test_small_writes_share_a_part() -> None:
    queue = ByteQueue()
    for _ in range(2 * MAX_JOINED):
        queue.append(b"x")
    assert len(queue._parts) == 2
