"""Detects jumps of the wall clock, which the event loop's timers do not notice."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.ticks import until_tick

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.emulator.base.clock import Clock

# Idle nodes wake up at these ticks anyway.
CHECK_PERIOD_S: Final = 5.0
# Kubernetes' timestamps have whole seconds, so a smaller step is of no consequence.
MIN_JUMP_S: Final = 2.0


async def clock_jumps(clock: Clock) -> AsyncIterator[float]:
    """Yield the seconds of each jump, negative if backwards; end if the clock cannot jump."""
    offset_s = clock.time() - clock.monotonic()
    while clock.can_jump:
        await until_tick(CHECK_PERIOD_S)
        before_s, offset_s = offset_s, clock.time() - clock.monotonic()
        if abs(offset_s - before_s) >= MIN_JUMP_S:
            yield offset_s - before_s
