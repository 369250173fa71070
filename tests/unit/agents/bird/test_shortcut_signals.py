"""Signals between the BGP messages of a session on the shortcut."""

from __future__ import annotations

import itertools
import random

import pytest

from podwire.agents.bird.shortcut import MOVE, SignalFinder


@pytest.mark.parametrize("seed", range(50))
def test_a_signal_is_found_only_between_messages_however_the_stream_is_split(seed: int) -> None:
    rng = random.Random(seed)
    sizes = [rng.choice((19, 20, 256, 257, 4096)) for _ in range(rng.randrange(4))]
    stream = b"".join(b"\xff" * 16 + size.to_bytes(2, "big") + bytes(size - 18) for size in sizes)
    stream += MOVE
    cuts = {0, len(stream), *(rng.randrange(len(stream)) for _ in range(rng.choice((0, 9, 999))))}
    finder = SignalFinder()
    found = [
        start + at
        for start, end in itertools.pairwise(sorted(cuts))
        if (at := finder.find(stream[start:end])) is not None
    ]
    assert found == [len(stream) - 1]
