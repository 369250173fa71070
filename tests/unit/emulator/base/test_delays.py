"""The delays of production are drawn only in an open block, and within their range."""

from __future__ import annotations

import random

from podwire.emulator.base.delays import Delay, Delays

DELAY = Delay(1.0, 2.0)


def test_delays_cover_their_range() -> None:
    delays = Delays(random.Random(0))
    with delays.enabled():
        drawn = [delays.draw_s(DELAY) for _ in range(100)]
    assert 1 <= min(drawn) < 1.1 < 1.9 < max(drawn) <= 2


def test_delays_last_until_the_last_block_has_ended() -> None:
    delays = Delays(random.Random(0))
    assert delays.draw_s(DELAY) == 0
    with delays.enabled():
        with delays.enabled():
            pass
        assert delays.draw_s(DELAY) > 0
    assert delays.draw_s(DELAY) == 0
