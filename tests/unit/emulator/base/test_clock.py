"""The real clock follows the host's wall clock."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from podwire.emulator.base.clock import real_clock

if TYPE_CHECKING:
    import pytest


def test_the_real_clock_jumps_with_the_wall_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 1000.0
    monkeypatch.setattr(time, "time", lambda: now)
    clock = real_clock()
    now += 8 * 3600
    assert (clock.time(), clock.can_jump) == (now, True)
