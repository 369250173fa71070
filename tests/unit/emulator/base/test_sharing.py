"""Results are shared only in virtual time, and only a bounded number of them."""

from __future__ import annotations

import contextlib

from podwire.emulator.base.sharing import MAX_SHARED, shared
from podwire.emulator.net.sim.loop import SimLoop


@shared
def record(number: int) -> tuple[str, int]:
    return "node", number


def test_results_are_shared_until_the_last_loop_closes() -> None:
    assert record(1) is not record(1)
    with contextlib.closing(SimLoop()):
        first = record(1)
        SimLoop().close()
        assert record(1) is first
        assert record(2) == ("node", 2)
    assert record(1) is not record(1)
    with contextlib.closing(SimLoop()):
        assert record(1) is not first


def test_the_oldest_result_is_forgotten_at_the_limit() -> None:
    with contextlib.closing(SimLoop()):
        results = [record(number) for number in range(MAX_SHARED + 1)]
        assert record(1) is results[1]
        assert record(0) is not results[0]
